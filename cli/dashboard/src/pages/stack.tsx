// One stack: what it runs, and tabs for its releases, requests, logs, jobs, variables, volumes and previews.

import type { VNode } from "preact";
import { closePreview, promoteStack, rollBackStack } from "../actions";
import { ActionButton } from "../components/action";
import { Badge, Card, PageHeader, RouteLink, Tabs } from "../components/basics";
import { ProblemItem } from "../components/finding";
import { Runs } from "../components/jobs";
import { Logs } from "../components/logs";
import { Outcome, Provenance, Releases, releaseTitle } from "../components/releases";
import { Requests } from "../components/requests";
import { Timeline } from "../components/timeline";
import { Variables } from "../components/variables";
import { plural, relative } from "../format";
import { useResource, type Resource } from "../resource";
import { query } from "../api";
import { link } from "../router";
import { previewsOf, problemsOf, stackNamed, stacks, type Stack } from "../stacks";
import { cluster } from "../state";
import type { Release } from "../types";
import { Services, useServiceHistories } from "./services";
import { Previews } from "./stacks";
import { Volumes } from "./volumes";

const routedServices = ({ Services }: Stack): string[] =>
  Services.filter(({ Routes }) => Routes.length > 0).map(({ Name }) => Name);

export function StackPage({ name, tab = "overview" }: { name: string; tab?: string }): VNode {
  const stack = stackNamed(name);
  if (stack.Services.length === 0 && !stack.Latest && !stack.Preview)
    return (
      <PageHeader title={name}>
        There is no such stack{cluster.value.Limits ? " within the limits of your token" : ""}.
      </PageHeader>
    );
  return <KnownStack stack={stack} tab={tab} />;
}

function KnownStack({ stack, tab }: { stack: Stack; tab: string }): VNode {
  const { Name: name, Latest, Preview } = stack;
  const releases = useResource<Release[]>(
    name,
    () => `list/releases?${query({ name })}`,
    JSON.stringify(Latest),
    60_000,
  );
  const [routed, jobs, previews] = [routedServices(stack), stack.Services.filter(({ Job }) => Job), previewsOf(name)];
  const tabs = Object.entries({
    overview: () => <Overview stack={stack} releases={releases} />,
    releases: () => <Releases releases={releases} />,
    requests: routed.length > 0 && (() => <Requests services={routed} />),
    logs: () => (
      <div class="tall">
        <Logs name={name} isRemoved={stack.Services.length === 0} />
      </div>
    ),
    jobs: jobs.length > 0 && (() => jobs.map((job) => <Runs key={job.Name} service={job} isNamed />)),
    variables: () => <StackVariables stack={stack} />,
    volumes: () => <Volumes stack={stack} />,
    previews: !Preview && (() => <Previews previews={previews} />),
  }).flatMap(([name, content]) => (content ? [{ name, content }] : []));
  const current = tabs.find(({ name }) => name === tab) ?? tabs[0];
  return (
    <>
      <Header stack={stack} />
      <Tabs base={["stacks", name]} names={tabs.map(({ name }) => name)} current={current?.name ?? ""} />
      {current?.content()}
    </>
  );
}

function Header({ stack: { Name, State, Routes, Services, Latest, Current, Preview } }: { stack: Stack }): VNode {
  // A promotion needs a service that both stacks have.
  const keys = ({ Name, Services }: Pick<Stack, "Name" | "Services">) =>
    Services.map((service) => service.Name.slice(Name.length + 1));
  const own = keys({ Name, Services });
  const related = stacks.value.filter((other) => other.Name !== Name && keys(other).some((key) => own.includes(key)));
  const targets = related.filter((other) => !other.Preview).map((other) => other.Name);
  const sources = related.filter((other) => other.Current).map((other) => other.Name);
  const actions = (
    <>
      {Preview && !Preview.IsClosing && <ActionButton action={closePreview(Name)} />}
      {Latest && Latest.Number > 1 && Latest.Number === Current?.Number && (
        <ActionButton action={rollBackStack(Name)} />
      )}
      {!Preview && sources.length > 0 && <ActionButton action={promoteStack(Name, "from", sources)} />}
      {Latest && targets.length > 0 && <ActionButton action={promoteStack(Name, "to", targets)} />}
    </>
  );
  return (
    <PageHeader title={Name} parent={Preview?.Project} actions={actions}>
      <Badge state={State} />
      {Preview && (
        <>
          <span class="tag">Preview</span> expires {relative(Preview.ExpiresAt)}
        </>
      )}
      {Routes.map((route) => (
        <RouteLink route={route} />
      ))}
    </PageHeader>
  );
}

function Overview({ stack, releases }: { stack: Stack; releases: Resource<Release[]> }): VNode {
  const history = useServiceHistories();
  const [problems, routed] = [problemsOf(stack.Services), routedServices(stack)];
  return (
    <>
      {problems.length > 0 && (
        <Card title={plural(problems.length, "open problem")}>
          {problems.map((problem) => (
            <ProblemItem problem={problem} isBrief />
          ))}
        </Card>
      )}
      <CurrentRelease stack={stack} />
      <Services title="Services" services={stack.Services} history={history} />
      {stack.Services.length > 0 && (
        <Timeline kind="service" services={stack.Services.map(({ Name }) => Name)} releases={releases.data}>
          {(range) =>
            range && (
              <>
                {routed.length > 0 && <Requests services={routed} range={range} initialView="paths" />}
                <Logs name={stack.Name} range={range} isRemoved={false} />
              </>
            )
          }
        </Timeline>
      )}
    </>
  );
}

/** Shows the release that the stack runs, and above it a later one that was undone. */
function CurrentRelease({ stack: { Name, Latest, Current } }: { stack: Stack }): VNode | null {
  if (!Latest) return null;
  const shown = Current && Current.Number !== Latest.Number ? [Latest, Current] : [Latest];
  return (
    <Card
      title="Release"
      actions={
        <a class="button" href={link("stacks", Name, "releases")}>
          All releases
        </a>
      }
    >
      {shown.map((release) => (
        <article class="item release">
          <header>
            <h3>Release {release.Number}</h3>
            <span>
              <Badge state={release.Result} />
            </span>
            <p>
              <strong>{releaseTitle(release)}</strong>
              <Provenance release={release} />
            </p>
            <div class="row end">{release.Number === Current?.Number && <span class="tag">Current</span>}</div>
          </header>
          <Outcome release={release} />
        </article>
      ))}
    </Card>
  );
}

/** Previews never get the variables of their project, but share a set of their own. */
function StackVariables({ stack: { Name, Preview } }: { stack: Stack }): VNode {
  const shared = `${Name}-previews`;
  const isAllowed = cluster.value.Limits?.some((limit) =>
    limit.endsWith("*") ? shared.startsWith(limit.slice(0, -1)) : shared === limit,
  );
  return (
    <>
      <Variables stack={Name} title="Variables" />
      {!Preview && isAllowed !== false && <Variables stack={shared} title="Variables of all previews" />}
    </>
  );
}
