// A service's schedule or autoscaling range, in words.

import type { Service } from "./objects";

/** A few words for lists; empty for a service with neither. */
export function automationOf({ Automation }: Pick<Service, "Automation">): string {
  const { Autoscale, Schedule } = Automation ?? {};
  if (Autoscale) return `autoscales ${Autoscale.Min} to ${Autoscale.Max}`;
  if (!Schedule) return "";
  return Schedule.Paused ? "schedule paused" : `schedule ${Schedule.Cron} ${Schedule.TimeZone}`;
}
