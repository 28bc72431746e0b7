// The trial of a new version, read from the label in which the managers keep it.

import type { Service } from "./objects";

export interface Trial {
  percent: number;
  paused: boolean;
  passed: boolean;
}

export type RolloutAction = "pause" | "resume" | "promote" | "abort";

export const hasCanary = ({ Labels }: Service["Spec"]): boolean => Object.keys(Labels ?? {}).some((name) => name.startsWith("swarmctl.canary."));

export function trialOf({ Spec, UpdateStatus }: Service): Trial | null {
  if (UpdateStatus && UpdateStatus.State !== "updating") return null;
  try {
    return JSON.parse(Spec.Labels?.["swarmctl.status"] ?? "{}").trial ?? null;
  } catch {
    // Older managers accept any text there.
    return null;
  }
}

export const trialText = ({ percent, paused, passed }: Trial): string =>
  `Canary: ${percent}% of requests${paused ? ", paused" : passed ? ", waits for promotion" : ""}`;

/** What an operator can do to the update now. */
export function rolloutActions(service: Service): RolloutAction[] {
  const trial = trialOf(service);
  if (trial) return [trial.paused ? "resume" : "pause", "promote", "abort"];
  const byState: Record<string, RolloutAction[]> = {
    updating: ["pause", "abort"], paused: ["resume", "abort"], rollback_started: ["pause"], rollback_paused: ["resume"],
  };
  return byState[service.UpdateStatus?.State ?? ""] ?? [];
}
