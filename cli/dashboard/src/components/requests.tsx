// Searches the archived requests of a service, one by one or by path.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { query } from "../api";
import { DAY, HOUR, command, count, seconds, time } from "../format";
import { useResource, type Resource } from "../resource";
import type { TimeRange } from "../types";
import { Choice, Command } from "./basics";
import { ErrorRate } from "./gauges";
import { Table } from "./table";

const PERIODS = { "1h": HOUR, "24h": DAY, "7d": 7 * DAY };
const VIEWS = { Latest: "", "By path": "paths" };
/** The parameters of each filter, and its flags on the command line. */
const FILTERS = {
  All: { parameters: {}, flags: [] as string[] },
  Failing: { parameters: { status: 5 }, flags: ["--status", "5xx"] },
  "4xx": { parameters: { status: 4 }, flags: ["--status", "4xx"] },
  Slow: { parameters: { slower: 1000 }, flags: ["--slower-than", "1s"] },
};

interface Request {
  Time: number;
  Status: number;
  Seconds: number;
  Method: string;
  Path: string;
  Client: string;
  Replica: string;
}

interface Group {
  Key: string;
  Requests: number;
  Errors: number;
  AverageSeconds: number;
  SlowestSeconds: number;
}

interface Report {
  Requests: Request[];
  Groups: Group[];
  Matched: number;
  Missed: number;
  Gaps: string[];
}

const REQUEST_COLUMNS = {
  Time: ({ Time }: Request) => <time>{time(Time)}</time>,
  Status: ({ Status }: Request) => (
    <span class={Status >= 500 ? "rate bad" : Status >= 400 ? "rate warn" : ""}>{Status}</span>
  ),
  Request: ({ Method, Path }: Request) => (
    <code>
      {Method} {Path}
    </code>
  ),
  Duration: ({ Seconds }: Request) => seconds(Seconds),
  Client: ({ Client }: Request) => Client,
  Replica: ({ Replica }: Request) => Replica,
};
const GROUP_COLUMNS = {
  Path: ({ Key }: Group) => <code>{Key}</code>,
  Requests: ({ Requests }: Group) => count(Requests),
  Errors: (group: Group) => <ErrorRate total={group} />,
  Average: ({ AverageSeconds }: Group) => seconds(AverageSeconds),
  Slowest: ({ SlowestSeconds }: Group) => seconds(SlowestSeconds),
};

interface RequestsProps {
  services: string[];
  range?: TimeRange | null;
  initialView?: string;
}

export function Requests({ services, range, initialView = "" }: RequestsProps): VNode {
  const [chosen, setChosen] = useState("");
  const [period, setPeriod] = useState(HOUR);
  const [view, setView] = useState(initialView);
  const [filter, setFilter] = useState<(typeof FILTERS)[keyof typeof FILTERS]>(FILTERS.All);
  const service = services.includes(chosen) ? chosen : (services[0] ?? "");
  const search = { ...filter.parameters, group: view && "path" };
  const report = useResource<Report>(
    JSON.stringify([service, search, range ?? period]),
    () =>
      `requests/${encodeURIComponent(service)}?${query({ ...search, ...(range ?? { since: Date.now() - period }) })}`,
    null,
    range ? 60_000 : period / 360,
  );
  const iso = (at: number) => new Date(at).toISOString();
  const times = range ? ["--since", iso(range.since), "--until", iso(range.until)] : ["--since", `${period / HOUR}h`];
  const common = {
    title: `Requests to ${service}`,
    empty: ["No request matches."] as [string],
    actions: (
      <>
        {services.length > 1 && (
          <select aria-label="Service" value={service} onChange={(event) => setChosen(event.currentTarget.value)}>
            {services.map((name) => (
              <option value={name}>{name}</option>
            ))}
          </select>
        )}
        <Choice label="View of the requests" options={VIEWS} value={view} onChange={setView} />
        <Choice label="Kind of requests" options={FILTERS} value={filter} onChange={setFilter} />
        {!range && <Choice label="Period of the requests" options={PERIODS} value={period} onChange={setPeriod} />}
      </>
    ),
    children: (
      <Footer
        report={report}
        line={command("requests", ...times, ...filter.flags, ...(view ? ["--group-by", "path"] : []), service)}
      />
    ),
  };
  const groups = report.data?.Groups.toSorted(
    (one, other) => other.Errors - one.Errors || other.SlowestSeconds - one.SlowestSeconds,
  );
  return view ? (
    <Table
      {...common}
      rows={{ ...report, data: groups }}
      columns={GROUP_COLUMNS}
      brief={["Path", "Errors", "Slowest"]}
    />
  ) : (
    <Table
      {...common}
      rows={{ ...report, data: report.data?.Requests }}
      columns={REQUEST_COLUMNS}
      brief={["Status", "Request", "Duration"]}
    />
  );
}

function Footer({ report: { data }, line }: { report: Resource<Report>; line: string }): VNode {
  return (
    <>
      {data?.Gaps.map((gap) => (
        <p class="notice warn">Requests may be missing: {gap}</p>
      ))}
      {!!data?.Missed && <p class="notice warn">{count(data.Missed)} requests of that time were not archived.</p>}
      <footer class="row">
        <Command text={line} />
        {!!data?.Matched && <small>{count(data.Matched)} in all</small>}
      </footer>
    </>
  );
}
