// The history of a service or node, with its deploys and crashes marked.

import type { ComponentChildren, VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { query } from "../api";
import { DAY, HOUR, MINUTE, bytes, count, percent, seconds, time } from "../format";
import { useResource } from "../resource";
import type { ClusterEvent, Series, TimeRange } from "../types";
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

const MARKER_NAMES = { crash: "Crash", deploy: "Deploy", scale: "Scale" };

function toMarkers({ Type, Action, Message, Actor, time }: ClusterEvent): Marker[] {
  const marker = { at: time * 1000, text: `${Actor.Attributes.name} ${Message}` };
  if (Type === "task") return [{ ...marker, kind: "crash" }];
  if (/^updated: \d+ \w+ -> \d+ \w+($|[^,\w])/.test(Message)) return [{ ...marker, kind: "scale" }];
  return Type === "service" && (Action === "create" || /^(updated|rolled back)/.test(Message))
    ? [{ ...marker, kind: "deploy" }]
    : [];
}

interface TimelineProps {
  kind: "service" | "node";
  name: string;
  /** Shows what belongs to the selected range. */
  children: (selection: TimeRange | null) => ComponentChildren;
}

export function Timeline({ kind, name, children }: TimelineProps): VNode {
  const [view, setView] = useState<number | TimeRange>(HOUR);
  const [selection, setSelection] = useState<TimeRange | null>(null);
  const range = () => (typeof view === "number" ? { since: Date.now() - view } : view);
  const [key, maxAge] = [JSON.stringify(view), typeof view === "number" ? Math.max(view / 720, 5000) : MINUTE];
  const history = useResource<Series[]>(
    key,
    () => `history/${kind}?${query({ name, points: 360, ...range() })}`,
    null,
    maxAge,
  );
  const events = useResource<ClusterEvent[]>(
    key,
    () => `events?${query({ [kind]: name, actions: "create,update,failed,rejected", ...range() })}`,
    null,
    maxAge,
  );
  const markers = useMemo(() => events.data?.flatMap(toMarkers) ?? [], [events.data]);
  const series = history.data?.[0];
  const measures = [...(series?.Total.Requests ? TRAFFIC : []), ...USAGE, ...(kind === "node" ? HOST : [])];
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
        .map(({ at, kind, text }) => (
          <button
            class={`badge ${kind === "crash" ? "bad" : "plain"}`}
            title={text}
            onClick={() => onSelect({ since: at - MINUTE, until: at + MINUTE })}
          >
            {MARKER_NAMES[kind]} {time(at).slice(Date.now() - at < DAY ? -8 : 0)}
          </button>
        ))}
      <small>Drag across a chart to see what happened then.</small>
    </>
  );
}
