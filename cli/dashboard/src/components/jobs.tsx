// The runs of a job, with their results and logs.

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { restart } from "../actions";
import { duration, relative, sentence, time } from "../format";
import type { Run, Service } from "../types";
import { ActionButton } from "./action";
import { Badge, Dialog } from "./basics";
import { Logs } from "./logs";
import { Table } from "./table";

/** The clocks of the leader and of a job's node can differ a little. */
const LOG_MARGIN_MS = 500;
const RESULTS: Partial<Record<string, string>> = {
  completed: "succeeded",
  running: "in progress",
  "left out": "skipped",
};

const resultOf = ({ Result }: Run): string => RESULTS[Result] ?? Result;

/** Describes the last run, as in "Succeeded 5 minutes ago". */
export function jobSummary({ Job }: Service): string {
  const last = Job?.Runs.find((run) => run.Number > 0);
  if (!last) return "Has not run yet";
  return last.EndedAt ? `${sentence(resultOf(last))} ${relative(last.EndedAt)}` : `Started ${relative(last.StartedAt)}`;
}

export function scheduleOf({ Job }: Service): string {
  if (!Job?.Schedule) return "";
  return `Schedule ${Job.Schedule} (${Job.TimeZone})${Job.NextAt ? `, next run ${relative(Job.NextAt)}` : ""}`;
}

/** With `isNamed`, the card has the job's name, schedule and action, because the page's header does not. */
export function Runs({ service, isNamed }: { service: Service; isNamed?: boolean }): VNode {
  const [opened, setOpened] = useState<Run | null>(null);
  const range = useMemo(
    () => opened && { since: opened.StartedAt - LOG_MARGIN_MS, until: (opened.EndedAt ?? Date.now()) + LOG_MARGIN_MS },
    [opened],
  );
  const actions = isNamed && (
    <>
      <span class="muted">{scheduleOf(service)}</span>
      <ActionButton action={restart(service)} />
    </>
  );
  return (
    <>
      <Table
        title={isNamed ? service.Name : "Runs"}
        rows={{ data: service.Job?.Runs }}
        actions={actions}
        empty={["The job has not run yet."]}
        brief={["Result", "Started", "Output"]}
        columns={{
          Run: ({ Number }) => Number || "–",
          Result: (run) => <Badge state={resultOf(run)} />,
          Started: ({ StartedAt }) => <time>{time(StartedAt)}</time>,
          Duration: ({ Number, StartedAt, EndedAt }) => Number > 0 && EndedAt && duration(EndedAt - StartedAt),
          Output: (run) => run.Number > 0 && <button onClick={() => setOpened(run)}>Logs</button>,
        }}
      />
      {opened && (
        <Dialog title={`Run ${opened.Number} of ${service.Name}`} isWide onClose={() => setOpened(null)}>
          <Logs name={service.Name} range={range} isRemoved={false} />
        </Dialog>
      )}
    </>
  );
}
