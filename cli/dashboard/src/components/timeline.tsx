// The history of a stack, service, route or node, with its deploys and crashes marked.

import type { ComponentChildren, VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { query } from "../api";
import { DAY, HOUR, MINUTE, bytes, count, percent, seconds, time } from "../format";
import { useResource } from "../resource";
import { combine, trimStart } from "../series";
import type { ClusterEvent, Release, Series, TimeRange } from "../types";
import { Card, Choice, Empty, FailureNotice } from "./basics";
import { Chart, type Marker, type Measure } from "./chart";

const PERIODS = {
  "5m": 5 * MINUTE,
  "1h": HOUR,
  "6h": 6 * HOUR,
  "24h": DAY,
  "7d": 7 * DAY,
  "30d": 30 * DAY,
  "1y": 365 * DAY,
};
const MAX_MARKER_BUTTONS = 6;

const TRAFFIC: Measure[] = [
  {
    title: "Requests",
    format: (rate) => `${count(rate)}/s`,
    floor: 1,
    lines: [
      { label: "All", color: "accent", value: (point) => point.Requests / point.Seconds },
      { label: "Errors", color: "bad", value: (point) => point.Errors / point.Seconds },
    ],
  },
  {
    title: "Latency",
    format: seconds,
    floor: 0.01,
    lines: [
      { label: "Median", color: "accent", value: (point) => point.P50Seconds },
      { label: "95%", color: "second", value: (point) => point.P95Seconds },
    ],
  },
];
const USAGE: Measure[] = [
  {
    title: "CPU",
    format: percent,
    floor: 0.05,
    lines: [
      { label: "Average", color: "accent", value: (point) => point.CPUs },
      { label: "Peak", color: "second", value: (point) => point.PeakCPUs },
    ],
  },
  {
    title: "Memory",
    format: bytes,
    floor: 2 ** 22,
    isBinary: true,
    lines: [
      { label: "Average", color: "accent", value: (point) => point.MemoryBytes },
      { label: "Peak", color: "second", value: (point) => point.PeakMemoryBytes },
    ],
  },
];
const HOST: Measure[] = [
  {
    title: "Network",
    format: (rate) => `${bytes(rate)}/s`,
    floor: 1024,
    isBinary: true,
    lines: [
      { label: "In", color: "accent", value: (point) => point.ReceivedBytes / point.Seconds },
      { label: "Out", color: "second", value: (point) => point.SentBytes / point.Seconds },
    ],
  },
  {
    title: "Disk",
    format: percent,
    floor: 1,
    lines: [{ label: "Used", color: "accent", value: (point) => point.DiskUsedBytes / point.DiskSizeBytes }],
  },
];

function toMarkers({ Type, Action, Message, Actor, time }: ClusterEvent): Marker[] {
  const marker = { at: time * 1000, text: `${Actor.Attributes.name} ${Message}` };
  if (Type === "task") return [{ ...marker, kind: "crash", label: "Crash" }];
  if (/^updated: \d+ \w+ -> \d+ \w+($|[^,\w])/.test(Message)) return [{ ...marker, kind: "scale", label: "Scale" }];
  return Type === "service" && (Action === "create" || /^(updated|deployed|rolled back)/.test(Message))
    ? [{ ...marker, kind: "deploy", label: Message.startsWith("rolled back") ? "Rollback" : "Deploy" }]
    : [];
}

/** Returns the markers of a range, the newest first. The releases of a stack replace the deploys of its services. */
function markersOf(events: ClusterEvent[], releases: Release[] | undefined, range: Partial<TimeRange>): Marker[] {
  const { since = 0, until = Infinity } = range;
  const markers = events.flatMap(toMarkers).filter(({ kind }) => !releases?.length || kind !== "deploy");
  for (const { Number, CreatedAt, Message, Origin } of releases ?? []) {
    const at = Date.parse(CreatedAt);
    if (since <= at && at <= until)
      markers.push({ at, kind: "deploy", label: `Release ${Number}`, text: Message || Origin });
  }
  return markers.sort((one, other) => other.at - one.at);
}

function measuresOf(kind: string, series?: Series): Measure[] {
  if (kind === "route") return TRAFFIC;
  return [...(series?.Total.Requests ? TRAFFIC : []), ...USAGE, ...(kind === "node" ? HOST : [])];
}

interface TimelineProps {
  kind: "service" | "node" | "route";
  /** The node or route. */
  name?: string;
  /** The services whose events are marked. For the kind `service`, their history is added up. */
  services?: string[];
  releases?: Release[];
  /** Shows what belongs to the selected range. */
  children: (selection: TimeRange | null) => ComponentChildren;
}

export function Timeline({ kind, name, services, releases, children }: TimelineProps): VNode {
  const service = services?.join();
  const [view, setView] = useState<number | TimeRange>(HOUR);
  const [selection, setSelection] = useState<TimeRange | null>(null);
  const range = () => (typeof view === "number" ? { since: Date.now() - view } : view);
  const [key, maxAge] = [
    JSON.stringify([view, service]),
    typeof view === "number" ? Math.max(view / 720, 5000) : MINUTE,
  ];
  const history = useResource<Series[]>(
    key,
    () => `history/${kind}?${query({ ...(name ? { name } : { service }), points: 360, ...range() })}`,
    null,
    maxAge,
  );
  const events = useResource<ClusterEvent[]>(
    key,
    () =>
      `events?${query({ ...(kind === "node" ? { node: name } : { service }), actions: "create,update,failed,rejected", ...range() })}`,
    null,
    maxAge,
  );
  const markers = useMemo(() => markersOf(events.data ?? [], releases, range()), [events.data, releases]);
  const series = useMemo(() => trimStart(combine(history.data ?? []), markers.at(-1)?.at), [history.data, markers]);
  const measures = measuresOf(kind, series);
  return (
    <>
      <Card
        title="Timeline"
        actions={<Choice<number | TimeRange> label="Period" options={PERIODS} value={view} onChange={setView} />}
      >
        <FailureNotice failure={history.failure ?? events.failure} />
        {!series && !history.failure && (
          <Empty>
            {history.data ? "Nothing was measured in this period. Samples are taken every 10 seconds." : "Loading…"}
          </Empty>
        )}
        {series &&
          measures.map((measure) => (
            <Chart
              key={measure.title}
              {...{ measure, series, markers, selection }}
              hasTimeAxis={measure === measures.at(-1)}
              hasLabels={measure === measures[0]}
              onSelect={setSelection}
            />
          ))}
        <footer class="row">
          {selection ? (
            <>
              <strong>
                {time(selection.since)} to {time(selection.until)}
              </strong>
              <button onClick={() => setView(selection)}>Zoom in</button>
              <button onClick={() => setSelection(null)}>Clear selection</button>
            </>
          ) : (
            <MarkerButtons markers={markers} onSelect={setSelection} />
          )}
        </footer>
      </Card>
      {children(selection)}
    </>
  );
}

/** Selects the time around a marker, which also works without a mouse. */
function MarkerButtons({ markers, onSelect }: { markers: Marker[]; onSelect: (range: TimeRange) => void }): VNode {
  return (
    <>
      {markers
        .slice(0, MAX_MARKER_BUTTONS)
        .reverse()
        .map(({ at, kind, label, text }) => (
          <button
            class={`badge ${kind === "crash" ? "bad" : "plain"}`}
            title={text}
            onClick={() => onSelect({ since: at - MINUTE, until: at + MINUTE })}
          >
            {label}, {time(at).slice(Date.now() - at < DAY ? -8 : 0)}
          </button>
        ))}
      <small>Drag across a chart to see what happened then.</small>
    </>
  );
}
