// A task in words: for its box, its row and screen readers.

import { reasonOf } from "../core/cluster";
import { hasFailed, imageOf, phaseOf, type Phase, type Task } from "../core/objects";
import { plural, since } from "../core/words";
import { colours, untrackedCluster } from "../state/cluster";

export interface TaskSummary {
  name: string;
  phase: Phase;
  colour: string;
  state: string;
  /** Why it does not run; empty when it does. */
  why: string;
}

export function summarise(task: Task): TaskSummary {
  const phase = phaseOf(task);
  return {
    name: untrackedCluster().taskName(task),
    phase,
    colour: colours.of(untrackedCluster().serviceName(task.ServiceID)),
    state: stateName(task, phase),
    why: phase === "waiting" || phase === "failed" ? reasonOf(task) : (task.Status.Err ?? ""),
  };
}

function stateName(task: Task, phase: Phase): string {
  if (phase === "leaving" && task.Status.State === "running") return "stopping";
  if (phase === "waiting" && task.Status.State === "running") return "not ready";
  // A task that waits to start is "ready" in Docker's terms, which would read as good news.
  if (phase === "failed" && !hasFailed(task)) return "failing";
  return task.Status.State === "ready" ? "waiting" : task.Status.State;
}

/** The summary in one line, with the time in this state if `now` is given. */
export function taskLabel(task: Task, { name, state, why }: TaskSummary, now?: number): string {
  return [
    now === undefined ? `${name}: ${state}` : `${name}: ${state} for ${since(task.Status.Timestamp, now)}`,
    why !== state ? why : "",
    imageOf(task),
    task.Failures ? plural(task.Failures, "earlier failure") : "",
  ].filter(Boolean).join(", ");
}
