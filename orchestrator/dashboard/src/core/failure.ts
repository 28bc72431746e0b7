// Why tasks are not running. The task that waits in a crashing slot says little; the one before it has the exit code and the log.

import { byName, reasonOf, type Cluster } from "./cluster";
import { hasEnded, hasFailed, isFailing, phaseOf, type Task } from "./objects";
import { duration, joined } from "./words";

/** Tasks of one service that are not running for the same reason. */
export interface Outage {
  key: string;
  phase: "failed" | "waiting" | "starting";
  /** Lowest slot first. */
  tasks: [Task, ...Task[]];
}

/** The most recent attempt in the task's slot that ended by itself, if the cluster still has it. */
export function lastAttempt(cluster: Cluster, task: Task): Task | undefined {
  if (hasFailed(task)) return task;
  if (!task.Failures) return undefined;
  let last: Task | undefined;
  for (const other of cluster.tasksOf(task.ServiceID ?? "").values()) {
    const sameSlot = task.Slot ? other.Slot === task.Slot : other.NodeID === task.NodeID;
    if (!sameSlot || other.ID === task.ID || !["failed", "rejected", "complete"].includes(other.Status.State)) continue;
    const created = Date.parse(other.CreatedAt);
    if (created <= Date.parse(task.CreatedAt) && (!last || created > Date.parse(last.CreatedAt))) last = other;
  }
  return last;
}

/** For example "Crashing: exit code 2, 8 times; next try in 30 s". */
export function failureSummary(task: Task, attempt: Task | undefined, now: number): string {
  const times = (task.Failures ?? 0) + (hasFailed(task) ? 1 : 0);
  const code = attempt?.Status.ContainerStatus?.ExitCode;
  const ongoing = !hasEnded(task) && task.Status.State !== "running";
  let what = "Failed";
  if (attempt?.Status.State === "rejected") what = "Could not start";
  else if (attempt?.Status.State === "complete") what = "Exited by itself: exit code 0";
  // The exit code is that of the signal which stopped it.
  else if (attempt?.Status.Err?.includes("unhealthy container")) what = "Unhealthy";
  else if (code) what = `${ongoing ? "Crashing" : "Crashed"}: exit code ${code}`;
  return joined([joined([what, times > 1 && `${times} times`], ", "), nextStep(task, now)], "; ");
}

function nextStep(task: Task, now: number): string {
  const why = task.Waiting?.why;
  const until = task.Waiting?.why === "back_off" ? task.Waiting.until : 0;
  if (why === "restarts_exhausted") return "the restart policy allows no more tries";
  if (hasEnded(task)) return "";
  if (task.Status.State === "running") return "running again now";
  if (until > now) return `next try in ${duration(Math.ceil((until - now) / 1000))}`;
  return why && why !== "back_off" ? reasonOf(task) : "trying again now";
}

const ORDER = { failed: 0, waiting: 1, starting: 2 };

/** Failures first, then by service name, so that entries keep their place from one attempt to the next. */
export function outages(cluster: Cluster): Outage[] {
  const groups = new Map<string, Outage>();
  for (const task of cluster.notRunning()) {
    const phase = isFailing(task) ? "failed" : phaseOf(task) === "starting" ? "starting" : "waiting";
    const key = `${cluster.serviceName(task.ServiceID)} ${phase === "waiting" ? reasonOf(task) : phase}`;
    const group = groups.get(key);
    if (group) group.tasks.push(task);
    else groups.set(key, { key, phase, tasks: [task] });
  }
  for (const { tasks } of groups.values()) tasks.sort((a, b) => (a.Slot ?? 0) - (b.Slot ?? 0) || ((a.NodeID ?? "") < (b.NodeID ?? "") ? -1 : 1));
  return [...groups.values()].sort((a, b) => ORDER[a.phase] - ORDER[b.phase] || byName.compare(a.key, b.key));
}
