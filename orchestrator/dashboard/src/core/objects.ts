// The cluster's objects, and what the page reads from them. `/watch?view=brief` leaves out most optional fields.

import type { Schemas } from "./schema";

export type Node = Schemas["Node"];
export type Mode = Schemas["ServiceMode"];
export type ServiceSpec = Schemas["ServiceSpec"];
export type Port = Schemas["PortConfig"];
export type Service = Schemas["Service"];
export type Task = Schemas["Task"];

export type Kind = "node" | "service" | "task";

/** One object of a line: what became of it. */
export type Change = Schemas["WatchChange"];

/** One line of `/watch`. */
export type WatchLine = Schemas["WatchLine"];

/** What the page may do, from `settings.json` beside it. */
export interface Settings {
  /** Where the API is, relative to the page. */
  api: string;
  readOnly: boolean;
  logs: boolean;
  /** Whether full specs, revisions, secrets, configs, networks and volumes may be read. */
  details?: boolean;
  user?: string;
  roles?: Schemas["RoleBinding"][];
  /** The managers that the serving one cannot reach. Only on request. */
  silentManagers?: string[];
}

const ENDED = new Set(["complete", "shutdown", "failed", "rejected", "remove", "orphaned"]);
const FAILED = new Set(["failed", "rejected", "orphaned"]);

export const hasEnded = (task: Task): boolean => ENDED.has(task.Status.State);
export const hasFailed = (task: Task): boolean => FAILED.has(task.Status.State);
/** Running, and ready if it has probes. */
export const isServing = ({ Status }: Task): boolean => Status.State === "running" && typeof Status.NotReady !== "string";

/** Whether the task should be there (a job's tasks should complete). */
export function isWanted(task: Task): boolean {
  switch (task.DesiredState) {
    case "running":
    case "ready":
    case "accepted":
    case "complete":
      return true;
    default:
      return false;
  }
}

/** Whether the task's slot is down because of a failure, of this task or of those before it. */
export const isFailing = (task: Task): boolean =>
  hasFailed(task) || (Boolean(task.Failures) && isWanted(task) && !hasEnded(task) && task.Status.State !== "running");

/** Tasks in the picture: those that should be there, and those that should not but still are. */
export const isShown = (task: Task): boolean => (isWanted(task) ? task.Status.State !== "complete" : !hasEnded(task));

/** A task's state, reduced to the few phases that the page colours. */
export type Phase = "running" | "starting" | "waiting" | "leaving" | "failed" | "done";

export function phaseOf(task: Task): Phase {
  const state = task.Status.State;
  if (FAILED.has(state)) return "failed";
  if (state === "complete") return "done";
  if (!isWanted(task)) return ENDED.has(state) ? "done" : "leaving";
  if (isServing(task)) return "running";
  if (state === "draining") return "leaving";
  if (task.Failures && task.Waiting?.why === "back_off") return "failed";
  return task.Status.Err || state === "new" || state === "pending" ? "waiting" : "starting";
}

/** The image without the digest that pins it. */
export const imageOf = (task: Task): string =>
  (task.Spec?.ContainerSpec?.Image ?? "").split("@")[0] ?? "";

export const imageOfSpec = (spec?: ServiceSpec | null): string =>
  (spec?.TaskTemplate?.ContainerSpec?.Image ?? "").split("@")[0] ?? "";

export const STACK_LABEL = "com.docker.stack.namespace";

/** The stack that an object belongs to; empty if none. */
export const stackOf = (spec: { Labels?: Record<string, string> | null }): string => spec.Labels?.[STACK_LABEL] ?? "";

/** Labels as `key=value`, or only the key if the value is empty. */
export const labelList = (labels?: Record<string, string> | null): string[] =>
  Object.entries(labels ?? {}).map(([key, value]) => (value ? `${key}=${value}` : key));

export const nodeName = (node: Node): string => node.Spec.Name || node.Description.Hostname || node.ID.slice(0, 12);
