// One service: its rollout, diagnosis, timeline, logs, tasks and revisions.

import type { VNode } from "preact";
import { promote, restart, resume, rollBack, scale } from "../actions";
import { ActionButton } from "../components/action";
import { Badge, Card, FailureNotice, PageHeader } from "../components/basics";
import { Finding } from "../components/finding";
import { Logs } from "../components/logs";
import { Revisions } from "../components/revisions";
import { Tasks } from "../components/tasks";
import { Timeline } from "../components/timeline";
import { sentence } from "../format";
import { useResource } from "../resource";
import { cluster } from "../state";
import type { Service } from "../types";
import { Events } from "./events";

export function ServicePage({ name }: { name: string }): VNode {
  const service = cluster.value.Services.find((service) => service.Name === name);
  const tasks = cluster.value.Tasks.filter((task) => task.Service === name);
  return (
    <>
      {service ? (
        <>
          <Header service={service} />
          <Rollout service={service} />
          <Diagnosis name={name} version={[service.State, service.Replicas, service.Version].join()} />
        </>
      ) : (
        <PageHeader title={name}>
          There is no such service now. This is what remains of its history and logs.
        </PageHeader>
      )}
      <Timeline kind="service" name={name}>
        {(range) => (
          <>
            <Logs key={String(!service)} name={name} range={range} isRemoved={!service} />
            {service && !range && <Tasks tasks={tasks} />}
            {service && <Revisions service={service} range={range} />}
            {range && <Events about={{ service: name }} range={range} />}
          </>
        )}
      </Timeline>
    </>
  );
}

function Header({ service: { Name, Scale, State, Replicas, Image, Routes, Ports } }: { service: Service }): VNode {
  const actions = (
    <>
      <ActionButton action={restart(Name)} />
      <ActionButton action={rollBack(Name)} />
      {Scale !== null && <ActionButton action={scale(Name, Scale)} isPrimary />}
    </>
  );
  return (
    <PageHeader title={Name} actions={actions}>
      <Badge state={State} />
      {[`Replicas ${Replicas}`, Image, ...Routes, Ports].filter(Boolean).join(" · ")}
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
        />
      ))}
    </Card>
  );
}
