// The releases of a stack, with their results and differences.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { rollBackStack } from "../actions";
import { query } from "../api";
import { command, relative, sentence, time } from "../format";
import { useResource, type Resource } from "../resource";
import type { Release, Step } from "../types";
import { ActionButton } from "./action";
import { Badge, Card, Command, Empty, FailureNotice } from "./basics";
import { Steps } from "./plan";

export function releaseTitle({ Message, Origin }: Release): string {
  return Origin === "deploy" && Message
    ? Message
    : sentence(Origin) + (Message && Message !== "from the dashboard" ? `: ${Message}` : "");
}

/** The commit, age and author of a release. */
export function Provenance({ release: { Commit, CreatedAt, By } }: { release: Release }): VNode {
  return (
    <span class="muted">
      {Commit && (
        <>
          <code class="label" title={Commit}>
            {Commit.replace(/^([0-9a-f]{7})[0-9a-f]+/, "$1")}
          </code>{" "}
        </>
      )}
      <time title={time(CreatedAt)}>{relative(CreatedAt)}</time> by {By}
    </span>
  );
}

/** Says why a release has not succeeded, and what was not undone. */
export function Outcome({ release }: { release: Release }): VNode | null {
  const { Result, FailedService, Reason, Output, Notes } = release;
  if (!Reason && Notes.length === 0) return null;
  return (
    <div class={`notice ${Result === "failed" ? "bad" : "warn"}`}>
      {Reason && <p>{FailedService && !Reason.includes(FailedService) ? `${FailedService}: ${Reason}` : Reason}</p>}
      {Output && <pre class="output">{Output}</pre>}
      {Notes.map((note) => (
        <p>{note}</p>
      ))}
    </div>
  );
}

export function Releases({ releases: { data, failure } }: { releases: Resource<Release[]> }): VNode {
  return (
    <Card title="Releases">
      <FailureNotice failure={failure} />
      {!data && !failure && <Empty>Loading…</Empty>}
      {data?.length === 0 && (
        <Empty command="cluster deploy">The stack gets its first release with the next deploy.</Empty>
      )}
      {data?.map((release) => (
        <ReleaseItem key={release.Number} release={release} all={data} />
      ))}
    </Card>
  );
}

function ReleaseItem({ release, all }: { release: Release; all: Release[] }): VNode {
  const [isOpen, setOpen] = useState(false);
  const { Stack, Number, Result, Current, ProbationUntil } = release;
  return (
    <article class="item release" aria-label={`Release ${Number}`}>
      <header>
        <h3>Release {Number}</h3>
        <span>
          <Badge state={Result} />
        </span>
        <p>
          <strong>{releaseTitle(release)}</strong>
          <Provenance release={release} />
        </p>
        <div class="row end">
          {ProbationUntil && <span class="muted">On probation until {time(ProbationUntil)}</span>}
          {Current && <span class="tag">Current</span>}
          {!Current && Result === "succeeded" && <ActionButton action={rollBackStack(Stack, Number)} />}
          <button aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            Changes
          </button>
        </div>
      </header>
      <Outcome release={release} />
      {isOpen && <Differences release={release} others={all.filter((other) => other !== release)} />}
    </article>
  );
}

function Differences({ release: { Stack, Number: to }, others }: { release: Release; others: Release[] }): VNode {
  const [from, setFrom] = useState(0);
  const path = `changes/${encodeURIComponent(Stack)}?${query({ from, to })}`;
  const { data, failure } = useResource<Step[]>(path, () => path, null, 600_000);
  return (
    <>
      <FailureNotice failure={failure} />
      {data && <Steps steps={data} />}
      <div class="row">
        <select aria-label="Compare with" value={from} onChange={(event) => setFrom(Number(event.currentTarget.value))}>
          <option value={0}>Compared with the state before it</option>
          {others.map(({ Number }) => (
            <option value={Number}>Compared with release {Number}</option>
          ))}
        </select>
        <Command text={command("history", "-p", Stack, ...(from ? [from] : []), to)} />
      </div>
    </>
  );
}
