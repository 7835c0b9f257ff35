// What happened, and who did it.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { query } from "../api";
import { Badge, Choice, PageHeader } from "../components/basics";
import { Table } from "../components/table";
import { DAY, HOUR, time } from "../format";
import { useResource } from "../resource";
import { linkToObject } from "../router";
import { cluster } from "../state";
import type { ClusterEvent, TimeRange } from "../types";

const PERIODS = { "1h": HOUR, "24h": DAY, "7d": 7 * DAY, "90d": 90 * DAY };
const KINDS = {
  Changes: "create,update,remove,restore",
  Failures: "failed,fail,rejected,unhealthy,orphaned,overdue,open",
  All: "",
};

/** The services and volumes of restore tests. */
const SCRATCH_NAME = /^restore-[a-z0-9]{12}\b/;
const PROGRESS = /^((update|rollback) (completed|paused|resumed)|run \d+ )/;

/** Leaves one row for each deploy, and none for the cluster's routine work. */
function onlyChanges(events: ClusterEvent[]): ClusterEvent[] {
  const releases = new Set(events.filter(({ Type }) => Type === "release").map(({ timeNano }) => timeNano));
  const isRoutine = ({ Type, Action, Message, Actor, timeNano }: ClusterEvent) =>
    Type === "task" ||
    (Type === "backup" && Action !== "restore") ||
    (Type === "service" && (PROGRESS.test(Message) || Actor.Attributes.by === "rollout")) ||
    SCRATCH_NAME.test(Actor.Attributes.name ?? "") ||
    (Type !== "release" && releases.has(timeNano));
  return events.filter((event) => !isRoutine(event));
}

export function EventsPage(): VNode {
  return (
    <>
      <PageHeader title="Events">Events are kept for 90 days. This page shows the newest 2,000 of a period.</PageHeader>
      <Events about={{}} range={null} />
    </>
  );
}

export function Events({ about, range }: { about: Record<string, string>; range: TimeRange | null }): VNode {
  const [period, setPeriod] = useState(DAY);
  const [actions, setActions] = useState(Object.keys(about).length > 0 ? KINDS.All : KINDS.Changes);
  const path = () => `events?${query({ ...about, actions, ...(range ?? { since: Date.now() - period }) })}`;
  const events = useResource<ClusterEvent[]>(
    JSON.stringify([range, period, actions]),
    path,
    period <= DAY && cluster.value.Index,
    60_000,
  );
  const choices = (
    <>
      <Choice label="Kind of events" options={KINDS} value={actions} onChange={setActions} />
      {!range && <Choice label="Period of the events" options={PERIODS} value={period} onChange={setPeriod} />}
    </>
  );
  return (
    <Table
      title={range ? "Events in the selected range" : "Recent events"}
      rows={{ ...events, data: actions === KINDS.Changes && events.data ? onlyChanges(events.data) : events.data }}
      actions={choices}
      empty={["Nothing happened in this period."]}
      columns={{
        Time: (event) => <time>{time(event.time * 1000)}</time>,
        Object: ({
          Type,
          Actor: {
            Attributes: { name = "", service },
          },
        }) => (
          <>
            <span class="muted">{Type} </span>
            {service || ["service", "node", "release"].includes(Type) ? (
              <a href={linkToObject(service ? "service" : Type, service ?? name)}>{name}</a>
            ) : (
              name
            )}
          </>
        ),
        Action: ({ Action }) => <Badge state={Action} />,
        Message: ({ Message }) => Message,
        By: ({ Actor }) => Actor.Attributes.by,
      }}
    />
  );
}
