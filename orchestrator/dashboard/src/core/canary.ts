// The trial of a new version, and what an operator can do to an update.

import type { Service } from "./objects";

type Trial = NonNullable<NonNullable<Service["Automation"]>["Trial"]>;

export type RolloutAction = "pause" | "resume" | "promote" | "abort";

export const trialText = ({ Percent, Paused, Passed }: Trial): string =>
  `Canary: ${Percent}% of requests${Paused ? ", paused" : Passed ? ", waits for promotion" : ""}`;

/** What an operator can do to the update now. */
export function rolloutActions(service: Service): RolloutAction[] {
  const trial = service.Automation?.Trial;
  if (trial) return [trial.Paused ? "resume" : "pause", "promote", "abort"];
  const byState: Record<string, RolloutAction[]> = {
    updating: ["pause", "abort"], paused: ["resume", "abort"], rollback_started: ["pause"], rollback_paused: ["resume"],
  };
  return byState[service.UpdateStatus?.State ?? ""] ?? [];
}
