// A service's schedule or autoscaling range, read from its labels.

import type { ServiceSpec } from "./objects";

type Labelled = Pick<ServiceSpec, "Labels">;

const isTrue = (text = ""): boolean => /^(true|t|1)$/i.test(text);

/** The cron expression; empty if the service has no schedule. */
export function cronOf({ Labels }: Labelled): string {
  return Labels?.["swarmctl.schedule.cron"] ?? ((isTrue(Labels?.["swarm.cronjob.enable"]) && Labels?.["swarm.cronjob.schedule"]) || "");
}

export const autoscales = ({ Labels }: Labelled): boolean => Boolean(Labels?.["swarmctl.autoscale.max"]);

/** A few words for lists; empty for a service with neither. */
export function automationOf(spec: Labelled): string {
  const label = (name: string) => spec.Labels?.[`swarmctl.${name}`];
  if (autoscales(spec)) return `autoscales ${label("autoscale.min") ?? 1} to ${label("autoscale.max")}`;
  if (!cronOf(spec)) return "";
  return isTrue(label("schedule.paused")) ? "schedule paused" : `schedule ${cronOf(spec)} ${label("schedule.timezone") ?? ""}`.trim();
}
