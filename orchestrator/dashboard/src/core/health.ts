// The cluster's health as `/status` reports it. The managers judge; the page only covers their silence.

import { hasStatus } from "./api";
import type { Schemas } from "./schema";
import { joined, plural } from "./words";

export type Severity = Schemas["ClusterHealth"];
export type Health = Severity | "unknown";

export type Problem = Schemas["ClusterProblem"];
export type Status = Schemas["ClusterStatus"];

export interface HealthReport {
  health: Health;
  label: string;
  problems: Problem[];
  /** Problems that the managers left out of the list. */
  unlisted: number;
  isLeaderless?: boolean;
}

const NO_LEADER: Problem = {
  Severity: "critical", Kind: "cluster", ID: "", Name: "",
  Summary: "The cluster has no leader. Running tasks continue, but nothing can be changed or replaced.",
  Remedy: "More than half of the managers must be running and able to reach each other. Run `swarmctl status` on a manager.",
};

/** Each cause with its effects. An effect whose cause is not listed stands alone. */
export function grouped(all: Problem[]): { problem: Problem; effects: Problem[] }[] {
  const follows = (effect: Problem, cause: Problem) => Boolean(effect.Cause) && effect.Cause === cause.Key;
  const causes = all.filter((problem) => !all.some((other) => follows(problem, other)));
  return causes.map((problem) => ({ problem, effects: all.filter((other) => follows(other, problem)) }));
}

/** `error` is that of the latest request. An older status is never shown in its place. */
export function healthReport(status: Status | null, error: unknown, silentManagers: string[] = []): HealthReport {
  if (hasStatus(error, 503) && /have a leader/.test(String(error))) {
    const Summary = joined([NO_LEADER.Summary, silentManagers.length > 0 && `No answer from ${silentManagers.join(", ")}.`], " ");
    return { health: "critical", label: "No leader", problems: [{ ...NO_LEADER, Summary }], unlisted: 0, isLeaderless: true };
  }
  if (error || !status?.Health) return { health: "unknown", label: "Health unknown", problems: [], unlisted: 0 };
  // The page counts down to the next try itself; this figure would be up to 15 s old beside it.
  const problems = (status.Problems ?? []).map((problem) => ({ ...problem, Summary: problem.Summary.replace(/; next try in( [\d.]+ ?[a-z]+)+/, "") }));
  const unlisted = status.MoreProblems ?? 0;
  const serious = grouped(problems).filter(({ problem }) => problem.Severity !== "changing").length;
  // The worst come first and effects after causes, so the last listed one tells what the unlisted ones are.
  const last = problems[problems.length - 1];
  const count = last?.Severity === "changing" || last?.Cause ? serious : serious + unlisted;
  const labels = { healthy: "Healthy", changing: "Changing", warning: plural(count, "warning"), critical: plural(count, "problem"), unknown: "Health unknown" };
  return { health: status.Health, label: labels[status.Health], problems, unlisted };
}

/** A node's own message has the heartbeat's time limit; only the report has the time that has passed. */
export function downText({ problems }: HealthReport, node: Schemas["Node"]): string {
  const message = node.Status.Message ?? "";
  if (!message.includes("heartbeat")) return message;
  const time = problems.filter(({ ID }) => ID === node.ID).map(({ Summary }) => / down (for( [\d.]+ ?[a-z]+)+)/.exec(Summary)?.[1]).find(Boolean);
  return joined(["no heartbeat", time], " ");
}

/** Splits a text at commands in backticks. */
export const splitCommands = (text: string): { text: string; isCommand: boolean }[] =>
  text.split(/`([^`]+)`/).map((part, index) => ({ text: part, isCommand: index % 2 === 1 }));
