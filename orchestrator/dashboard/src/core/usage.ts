// Load figures from `/usage`, and the geometry of the bars and charts that show them.

import type { Schemas } from "./schema";
import { bytes, cores, joined } from "./words";

export type Resource = keyof Schemas["ResourceAmounts"];
export type Metric = keyof Sample | Exclude<keyof Schemas["TrafficPoint"], "Time">;
/** Cores, bytes, and bytes per second. */
export type Sample = Schemas["UsageSample"];
export type Point = { Time: number } & Partial<Record<Metric, number>>;
export type UsageRow = Schemas["UsageRow"];
export type Usage = Schemas["ClusterUsage"];
export type UsageHistory = Schemas["UsageHistory"];

/** The periods that charts offer. */
export const SECONDS = { hour: 3_600, day: 86_400 };

const TRAFFIC_UNITS: Partial<Record<Metric, string>> = { Requests: "/min", Errors: "/min", MedianMs: " ms", P95Ms: " ms" };

export function formatMetric(metric: Metric, value: number): string {
  if (TRAFFIC_UNITS[metric]) return value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 1 : 0 }) + TRAFFIC_UNITS[metric];
  if (metric === "CPU") return cores(value);
  return metric === "Memory" || metric === "Disk" ? bytes(value) : `${bytes(value)}/s`;
}

/** From this share of the capacity on, a bar is highlighted. */
const HIGH = 0.9;

/** `used` and `reserved` are percentages of the bar. Without a capacity there is no scale, and so no bar. */
export function meter(row: UsageRow, resource: Resource) {
  const [used, reserved, capacity] = [row.Used[resource], row.Reserved[resource], row.Capacity[resource]];
  const percent = (value: number) => (capacity > 0 ? Math.min(100, (value / capacity) * 100) : 0);
  const format = (value: number) => formatMetric(resource, value);
  return {
    hasScale: capacity > 0,
    used: percent(used),
    reserved: percent(reserved),
    isHigh: capacity > 0 && used >= capacity * HIGH,
    amount: format(used),
    text: joined([capacity > 0 ? `${format(used)} of ${format(capacity)}` : `${format(used)}, no limit`, reserved > 0 && `${format(reserved)} reserved`], ", "),
  };
}

/** A round value for the top of a chart's axis. The minimum keeps an idle task's noise flat. */
export function axisTop(metric: Metric, peak: number): number {
  if (metric !== "CPU" && !TRAFFIC_UNITS[metric]) return 2 ** Math.ceil(Math.log2(Math.max(peak, 1024)));
  const decade = 10 ** Math.floor(Math.log10(Math.max(peak, metric === "CPU" ? 0.01 : 1)));
  return ([1, 2, 5].find((factor) => factor * decade >= peak) ?? 10) * decade;
}

/** The time axis of a chart, in seconds. */
export interface Span {
  from: number;
  to: number;
  step: number;
}

/** An SVG path in a box of 100 by 100. The line breaks where points are missing; a lone point is a dot. */
export function linePath(points: readonly Point[], metric: Metric, { from, to, step }: Span, top: number): string {
  return points.map((point, index) => {
    const at = `${(((point.Time - from) / (to - from)) * 100).toFixed(1)} ${(100 - ((point[metric] ?? 0) / top) * 100).toFixed(1)}`;
    return point.Time - (points[index - 1]?.Time ?? -Infinity) > step * 1.5 ? `M${at}h0` : `L${at}`;
  }).join("");
}
