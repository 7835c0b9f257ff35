// Small inline graphics for usage.

import type { VNode } from "preact";
import { percent } from "../format";
import type { Point, Series } from "../types";

export function Meter({ label, used, total }: { label: string; used?: number; total?: number }): VNode {
  const share = used === undefined || !total ? null : Math.min(used / total, 1);
  return (
    <span class="meter">
      <span>{label}</span>
      <span class="track">
        <span class={(share ?? 0) > 0.85 ? "warn" : "plain"} style={{ width: `${(share ?? 0) * 100}%` }} />
      </span>
      <span>{share === null ? "–" : percent(share)}</span>
    </span>
  );
}

/** The share of requests that have failed. Below 0.1%, it is no state worth a color. */
export function ErrorRate({ total }: { total?: Pick<Point, "Requests" | "Errors"> }): VNode {
  if (!total?.Requests) return <span class="muted">–</span>;
  const share = total.Errors / total.Requests;
  return <span class={share >= 0.05 ? "rate bad" : share >= 0.001 ? "rate warn" : ""}>{percent(share)}</span>;
}

interface SparklineProps {
  series?: Series;
  value: (point: Point) => number;
  format: (value: number) => string;
}

/** Draws a series as bars, beside its latest value. */
export function Sparkline({ series, value, format }: SparklineProps): VNode {
  const values = series?.Points.map((point) => point && value(point)) ?? [];
  const highest = Math.max(...values.map((value) => value ?? 0)) || 1;
  const bar = (value: number | null, index: number) =>
    value === null ? "" : `M${(index * 72) / values.length + 1} 20v${-1 - (value / highest) * 14}`;
  const latest = values.slice(-2).findLast((value) => value !== null);
  return (
    <span class="sparkline">
      <svg viewBox="0 0 74 20" aria-hidden="true">
        <path d={values.map(bar).join("")} />
      </svg>
      {latest === undefined ? "–" : format(latest)}
    </span>
  );
}
