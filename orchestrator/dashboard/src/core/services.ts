// Services as people see them: grouped by stack, each with a line on what it is doing.

import { trialText } from "./canary";
import { byName, type Cluster, type Tally } from "./cluster";
import { stackOf, type Mode, type Service, type ServiceSpec } from "./objects";
import { joined, plural } from "./words";

export interface Stack {
  /** Empty for the services that belong to no stack. */
  name: string;
  services: Service[];
  running: number;
  wanted: number;
}

export function byStack(cluster: Cluster, services: readonly Service[]): Stack[] {
  const stacks = new Map<string, Stack>();
  for (const service of services) {
    const name = stackOf(service.Spec);
    const stack = stacks.get(name) ?? { name, services: [], running: 0, wanted: 0 };
    const { running, wanted } = cluster.tally(service.ID);
    stack.services.push(service);
    // A spare task of one service must not hide a missing task of another.
    stack.running += Math.min(running, wanted);
    stack.wanted += wanted;
    stacks.set(name, stack);
  }
  return [...stacks.values()].sort((a, b) => Number(!a.name) - Number(!b.name) || byName.compare(a.name, b.name));
}

/** The name without the stack's prefix. */
export function shortName({ Spec }: Service): string {
  const prefix = `${stackOf(Spec)}_`;
  return (Spec.Name.startsWith(prefix) && Spec.Name.slice(prefix.length)) || Spec.Name;
}

export const modeName = (mode: Mode): string => (mode.Global ? "global" : mode.ReplicatedJob ? "job" : mode.GlobalJob ? "global job" : "replicated");

const UPDATE_STATES: Record<string, string> = {
  updating: "Updating", paused: "Update paused", completed: "Updated",
  rollback_started: "Rolling back", rollback_paused: "Rollback paused", rollback_completed: "Rolled back",
};

export const updateState = (service: Service): string => UPDATE_STATES[service.UpdateStatus?.State ?? ""] ?? "";

export interface Rollout {
  text: string;
  done: number;
  all: number;
}

/** The update, rollback or start that is under way, if any. A crash loop is not progress. */
export function rolloutOf(service: Service, tally: Tally): Rollout | null {
  const all = tally.wanted;
  const trial = service.Automation?.Trial;
  if (trial) return { text: trialText(trial), done: trial.Percent, all: 100 };
  if (/^(updating|rollback_started)$/.test(service.UpdateStatus?.State ?? "")) {
    const done = Math.min(tally.updatedRunning, all);
    return { text: `${updateState(service)}: ${done} of ${plural(all, "task")} done`, done, all };
  }
  if (tally.phases.starting === 0 || tally.failing > 0) return null;
  return { text: `${plural(tally.phases.starting, "task is", "tasks are")} starting`, done: tally.running, all };
}

/** What stands out about a service; null if it simply runs. */
export function activityOf(service: Service, tally: Tally): { text: string; tone: "bad" | "wait" | "accent" } | null {
  const rollout = rolloutOf(service, tally)?.text;
  const update = service.UpdateStatus;
  if (update?.State.endsWith("paused")) return { text: joined([updateState(service), update.Message], ": "), tone: "bad" };
  const reason = tally.reasons.find(({ text }) => text !== "starting");
  if (tally.failing > 0) return { text: joined([rollout, joined([`${tally.failing} failing`, reason?.text], ": ")]), tone: "bad" };
  if (reason) return { text: joined([rollout, `${reason.tasks} ${reason.text.startsWith("waiting") ? "" : "waiting: "}${reason.text}`]), tone: "wait" };
  return rollout ? { text: rollout, tone: "accent" } : null;
}

/** How an update proceeds, as a sentence. */
export function updatePace(config: ServiceSpec["UpdateConfig"]): string {
  const count = config ? (config.Parallelism ?? 0) : 1;
  const pace = count === 0 ? "all tasks at once" : `${count === 1 ? "one task" : `${count} tasks`} at a time`;
  if (config?.Order === "start-first") return `Replaces ${pace}; each new task is healthy before the old one stops.`;
  return `Replaces ${pace}; each old task stops before the new one starts.`;
}
