// One chart of a timeline. All charts on a page share their cursor.

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { DAY, time } from "../format";
import { theme } from "../theme";
import type { Point, Series, TimeRange } from "../types";

export interface Measure {
  title: string;
  format: (value: number) => string;
  /** The smallest upper end of the axis, which keeps noise from looking like load. */
  floor: number;
  /** Whether the values are bytes, for which powers of two are round. */
  isBinary?: boolean;
  /** The lines, each with the name of its color in the style sheet. */
  lines: { label: string; color: string; value: (point: Point) => number | null }[];
}

export interface Marker {
  at: number;
  kind: "deploy" | "crash" | "scale";
  /** The short text beside the line. */
  label: string;
  text: string;
}

interface ChartProps {
  measure: Measure;
  series: Series;
  markers: Marker[];
  selection: TimeRange | null;
  hasTimeAxis: boolean;
  hasLabels: boolean;
  onSelect: (range: TimeRange) => void;
}

const color = (name: string): string => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

/** Returns the middle of each interval. */
function times({ Start, StepSeconds, Points }: Series): number[] {
  return Points.map((_, index) => Date.parse(Start) + (index + 0.5) * StepSeconds * 1000);
}

/** Returns the end of an axis: the next round number. */
function roundUp(value: number, { isBinary }: Measure): number {
  if (isBinary) return 2 ** Math.ceil(Math.log2(value));
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * ([1, 2, 3, 4, 5, 6, 8].find((factor) => factor * unit >= value) ?? 10);
}

/** Labels the markers from the newest on, and leaves out a label for which there is no room. */
function drawLabels({ ctx, bbox }: uPlot, markers: Marker[], x: (at: number) => number): void {
  ctx.font = `${11 * devicePixelRatio}px ${getComputedStyle(document.body).fontFamily}`;
  ctx.textAlign = "left";
  ctx.textBaseline = "bottom";
  let free = Infinity;
  for (const { at, kind, label } of markers) {
    const { width } = ctx.measureText(label);
    const left = Math.min(Math.max(x(at) - width / 2, bbox.left), bbox.left + bbox.width - width);
    if (left + width > free) continue;
    ctx.fillStyle = color(kind === "crash" ? "bad" : "muted");
    ctx.fillText(label, left, bbox.top - 3 * devicePixelRatio);
    free = left - 6 * devicePixelRatio;
  }
}

function drawOverlay(plot: uPlot, { markers, selection, hasLabels }: ChartProps): void {
  const { ctx, bbox } = plot;
  const x = (at: number) => Math.min(Math.max(plot.valToPos(at, "x", true), bbox.left), bbox.left + bbox.width);
  ctx.save();
  ctx.fillStyle = `${color("accent")}22`;
  if (selection) ctx.fillRect(x(selection.since), bbox.top, x(selection.until) - x(selection.since), bbox.height);
  for (const marker of markers) {
    ctx.fillStyle = color(marker.kind === "crash" ? "bad" : "muted");
    for (let y = 0; y < bbox.height; y += 6 * devicePixelRatio)
      ctx.fillRect(Math.round(x(marker.at)), bbox.top + y, devicePixelRatio, 3 * devicePixelRatio);
  }
  if (hasLabels) drawLabels(plot, markers, x);
  ctx.restore();
}

function options(
  props: { current: ChartProps },
  onHover: (index: number | null) => void,
): Omit<uPlot.Options, "width"> {
  const { measure, hasTimeAxis, hasLabels } = props.current;
  const axis = {
    stroke: color("muted"),
    font: `11px ${getComputedStyle(document.body).fontFamily}`,
    ticks: { show: false },
    grid: { stroke: color("border"), width: 1 },
  };
  const tick = (at: number, step: number) =>
    step >= DAY ? time(at).slice(0, -10) : time(at).slice(-8, step < 60_000 ? undefined : -3);
  const select = (plot: uPlot) => {
    const [since = 0, until = 0] = [0, plot.select.width].map((offset) =>
      Math.round(plot.posToVal(plot.select.left + offset, "x")),
    );
    plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
    if (until > since) props.current.onSelect({ since, until });
  };
  return {
    height: (hasTimeAxis ? 110 : 86) + (hasLabels ? 14 : 0),
    ms: 1,
    padding: [hasLabels ? 24 : 10, 20, 8, 0],
    legend: { show: false },
    cursor: { y: false, sync: { key: "timeline" }, drag: { setScale: false } },
    scales: { y: { range: (_plot, _min, max) => [0, roundUp(Math.max(max * 1.02 || 0, measure.floor), measure)] } },
    axes: [
      {
        ...axis,
        show: hasTimeAxis,
        size: 24,
        space: 80,
        grid: { show: false },
        values: (_plot, ticks, _axis, _space, step) => ticks.map((at) => tick(at, step)),
      },
      {
        ...axis,
        size: 72,
        splits: (_plot, _axis, _min, max) => [0, max],
        values: (_plot, ticks) => ticks.map(measure.format),
      },
    ],
    series: [
      {},
      ...measure.lines.map((line) => ({
        stroke: color(line.color),
        fill: `${color(line.color)}18`,
        width: 1.5,
        points: { show: false, size: 4, filter: isolatedPoints },
      })),
    ],
    hooks: {
      draw: [(plot) => drawOverlay(plot, props.current)],
      setSelect: [select],
      setCursor: [(plot) => onHover(plot.cursor.idx ?? null)],
    },
  };
}

/** A point between two gaps belongs to no line, so it is drawn as a dot. */
function isolatedPoints(plot: uPlot, line: number): number[] {
  const has = (index: number) => typeof plot.data[line]?.[index] === "number";
  return [...plot.data[0].keys()].filter((index) => has(index) && !has(index - 1) && !has(index + 1));
}

export function Chart(props: ChartProps): VNode {
  const { measure, series, markers, selection, hasTimeAxis, hasLabels } = props;
  const [element, plot, latest] = [useRef<HTMLDivElement>(null), useRef<uPlot>(null), useRef(props)];
  const [hovered, setHovered] = useState<number | null>(null);
  latest.current = props;
  useEffect(() => {
    const parent = element.current as HTMLElement;
    const created = (plot.current = new uPlot(
      { ...options(latest, setHovered), width: parent.clientWidth },
      undefined,
      parent,
    ));
    const observer = new ResizeObserver(() => created.setSize({ width: parent.clientWidth, height: created.height }));
    observer.observe(parent);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [theme.value, hasTimeAxis, hasLabels]);
  useEffect(
    () =>
      plot.current?.setData([
        times(series),
        ...measure.lines.map((line) => series.Points.map((point) => point && line.value(point))),
      ]),
    [series, markers, selection, theme.value, hasTimeAxis, hasLabels],
  );
  const point = hovered === null ? series.Total : series.Points[hovered];
  const text = (value?: number | null) => (typeof value === "number" ? measure.format(value) : "–");
  return (
    <div class="chart">
      <div class="legend">
        <h3>{measure.title}</h3>
        {measure.lines.map((line) => (
          <p style={{ "--tone": `var(--${line.color})` }}>
            {line.label}
            <b>{text(point && line.value(point))}</b>
          </p>
        ))}
        {hasTimeAxis && <small>{hovered === null ? "Over the whole period" : time(times(series)[hovered] ?? 0)}</small>}
      </div>
      <div ref={element} role="img" aria-label={`${measure.title} over time`} />
    </div>
  );
}
