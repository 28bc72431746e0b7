// The requests for a service's routes, as the points of charts.

import type { Schemas } from "./schema";

/** A step without requests has a rate of zero, but no latency. `now` is in seconds. */
export function trafficCharts({ Step: step, Points }: Schemas["TrafficHistory"], seconds: number, now: number) {
  const last = Points.at(-1)?.Time ?? 0;
  const to = Math.max(now, last);
  const span = { from: to - seconds, to, step };
  const latency = Points.filter(({ Time }) => Time >= span.from);
  const known = new Map(latency.map((point) => [point.Time, point]));
  const rates = [];
  for (let Time = last - Math.floor((last - span.from) / step) * step; step > 0 && Time <= to; Time += step) {
    const { Requests = 0, Errors = 0 } = known.get(Time) ?? {};
    // The current step has only begun; at its full length it would look like a drop.
    const length = Math.min(step, Math.max(to - Time, step / 6));
    if (length === step || known.has(Time)) rates.push({ Time, Requests: (Requests * 60) / length, Errors: (Errors * 60) / length });
  }
  const total = (key: "Requests" | "Errors") => latency.reduce((sum, point) => sum + point[key], 0);
  return { span, rates, latency, requests: total("Requests"), errors: total("Errors") };
}
