// Adds up and shortens series of measurements.

import type { Point, Series } from "./types";

/** The fewest points that a chart shows. */
const MIN_POINTS = 6;

/** Adds up simultaneous points. Percentiles cannot be added, so the result has the highest. */
function add(points: Point[]): Point {
  const keys = Object.keys(points[0] ?? {}) as (keyof Point)[];
  const entries = keys.map((key) => {
    const values = points.flatMap((point) => point[key] ?? []);
    if (values.length === 0) return [key, null];
    return [key, key.endsWith("Seconds") ? Math.max(...values) : values.reduce((sum, value) => sum + value)];
  });
  return Object.fromEntries(entries);
}

/** Adds up the series of one response, which have the same intervals. */
export function combine(all: Series[]): Series | undefined {
  const [first] = all;
  if (!first || all.length === 1) return first;
  const Points = first.Points.map((_, index) => {
    const points = all.flatMap((series) => series.Points[index] ?? []);
    return points.length > 0 ? add(points) : null;
  });
  return { ...first, Points, Total: add(all.map((series) => series.Total)) };
}

/** Drops the empty intervals at the start, except for those from the time `keep` on. */
export function trimStart(series: Series | undefined, keep = Infinity): Series | undefined {
  if (!series) return series;
  const [start, step] = [Date.parse(series.Start), series.StepSeconds * 1000];
  const first = Math.min(series.Points.findIndex(Boolean), Math.floor((keep - start) / step) - 1);
  const dropped = Math.max(0, Math.min(first, series.Points.length - MIN_POINTS));
  return { ...series, Start: new Date(start + dropped * step).toISOString(), Points: series.Points.slice(dropped) };
}
