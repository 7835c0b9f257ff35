// One service: its rollout, diagnosis and timeline, and tabs for its revisions, requests, logs and settings.

import type { VNode } from "preact";
import { promote, restart, resume, scale } from "../actions";
import { ActionButton } from "../components/action";
import { Badge, Card, FailureNotice, PageHeader, RouteLink, Tabs } from "../components/basics";
import { Finding } from "../components/finding";
import { Runs, jobSummary, scheduleOf } from "../components/jobs";
import { Logs } from "../components/logs";
import { AdviceButtons } from "../components/remedies";
import { Requests } from "../components/requests";
import { Revisions, Settings } from "../components/revisions";
import { Tasks } from "../components/tasks";
import { Timeline } from "../components/timeline";
import { sentence } from "../format";
import { useResource } from "../resource";
import { cluster } from "../state";
import type { Service } from "../types";
import { Events } from "./events";

export function ServicePage({ name, tab = "overview" }: { name: string; tab?: string }): VNode {
  const service = cluster.value.Services.find((service) => service.Name === name);
  if (!service) return <RemovedService name={name} />;
  const tabs = new Map([
    ["overview", () => <Overview service={service} />],
    ["deployments", () => <Revisions service={service} range={null} />],
    ["requests", () => <Requests services={[name]} />],
    [
      "logs",
      () => (
        <div class="tall">
          <Logs name={name} isRemoved={false} />
        </div>
      ),
    ],
    ["settings", () => <Settings service={service} />],
  ]);
  if (service.Routes.length === 0) tabs.delete("requests");
  const current = tabs.has(tab) ? tab : "overview";
  return (
    <>
      <Header service={service} />
      <Tabs base={["services", name]} names={[...tabs.keys()]} current={current} />
      <Rollout service={service} />
      {tabs.get(current)?.()}
    </>
  );
}

function RemovedService({ name }: { name: string }): VNode {
  return (
    <>
      <PageHeader title={name}>There is no such service now. This is what remains of its history and logs.</PageHeader>
      <Timeline kind="service" services={[name]}>
        {(range) => (
          <>
            <Logs name={name} range={range} isRemoved />
            {range && <Events about={{ service: name }} range={range} />}
          </>
        )}
      </Timeline>
    </>
  );
}

function Overview({ service }: { service: Service }): VNode {
  const { Name, State, Replicas, Version, Job } = service;
  const tasks = cluster.value.Tasks.filter((task) => task.Service === Name && !(Job && task.State === "complete"));
  return (
    <>
      <Diagnosis name={Name} version={[State, Replicas, Version].join()} />
      {Job && <Runs service={service} />}
      <Timeline kind="service" services={[Name]}>
        {(range) =>
          range ? (
            <>
              <Logs name={Name} range={range} isRemoved={false} />
              <Revisions service={service} range={range} />
              <Events about={{ service: Name }} range={range} />
            </>
          ) : (
            (!Job || tasks.length > 0) && <Tasks tasks={tasks} />
          )
        }
      </Timeline>
    </>
  );
}

function Header({ service }: { service: Service }): VNode {
  const { Name, Stack, Scale, State, Replicas, Image, Routes, Ports, Job } = service;
  const actions = (
    <>
      {Scale !== null && !Job && <ActionButton action={scale(Name, Scale)} />}
      <ActionButton action={restart(service)} isPrimary={!!Job} />
    </>
  );
  const facts = Job ? [jobSummary(service), scheduleOf(service)] : [`Replicas ${Replicas}`];
  return (
    <PageHeader title={Name} parent={Stack} actions={actions}>
      <Badge state={State} />
      {[...facts, Image, Ports].filter(Boolean).join(" · ")}
      {Routes.map((route) => (
        <RouteLink route={route} />
      ))}
    </PageHeader>
  );
}

function Rollout({ service: { Name, Rollout } }: { service: Service }): VNode | null {
  if (!Rollout) return null;
  const next = Rollout.State === "canary" ? promote(Name) : Rollout.State.endsWith("paused") && resume(Name);
  return (
    <Card title="Rollout" actions={next && <ActionButton action={next} isPrimary />}>
      <div class="item">
        <p>{sentence(Rollout.Message)}</p>
        <progress aria-label="Updated replicas" value={Rollout.Updated} max={Rollout.Total} />
        <small>
          {Rollout.Updated} of {Rollout.Total} replicas are updated.
        </small>
      </div>
    </Card>
  );
}

interface Explanation {
  Findings: {
    Status: string;
    Summary: string;
    Evidence: string[];
    Output: string;
    CheckOutput: string;
    Next: { Command: string }[];
  }[];
}

/** The explanation of `cluster why`, unless all is well. */
function Diagnosis({ name, version }: { name: string; version: string }): VNode {
  const { data, failure } = useResource<Explanation>(name, () => `why/${encodeURIComponent(name)}`, version, 30_000);
  const findings = data?.Findings.filter((finding) => finding.Status !== "ok") ?? [];
  if (findings.length === 0) return <FailureNotice failure={failure} />;
  return (
    <Card title="Why">
      {findings.map((finding) => (
        <Finding
          state={finding.Status}
          title={finding.Summary}
          details={finding.Evidence}
          output={finding.CheckOutput || finding.Output}
          commands={finding.Next.map((step) => step.Command)}
          actions={<AdviceButtons advice={finding.Next.map((step) => step.Command).join(";")} />}
        />
      ))}
    </Card>
  );
}
