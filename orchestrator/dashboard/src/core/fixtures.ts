// Small objects for unit tests.

import { Cluster } from "./cluster";
import type { Node, Service, Task } from "./objects";

/** A type with every field optional, at any depth. */
export type Sparse<T> = T extends (infer Item)[] ? Sparse<Item>[] : T extends object ? { [Key in keyof T]?: Sparse<T[Key]> } : T;

/** An object of the API with only the fields that a test needs. Those are still checked against the API's types. */
export const sparse = <T>(fields: Sparse<NoInfer<T>>): T => fields as T;

const TIME = "2026-01-01T00:00:00Z";

export const node = (id: string, role: Node["Spec"]["Role"] = "worker"): Node => sparse({
  ID: id, Spec: { Role: role, Availability: "active" }, Description: { Hostname: id }, Status: { State: "ready" },
});

export const service = (id: string, replicas: number, more: Sparse<Service> = {}): Service => sparse({
  ID: id, CreatedAt: TIME, Spec: { Name: id, Mode: { Replicated: { Replicas: replicas } } }, ...more,
});

export const task = (id: string, more: Sparse<Task> = {}, state = "running", err = ""): Task => sparse({
  ID: id, CreatedAt: TIME, ServiceID: "web", NodeID: "w1", Slot: 1, DesiredState: "running",
  Status: { State: state, Timestamp: TIME, Err: err }, ...more,
});

export function clusterOf(objects: { node?: Node[]; service?: Service[]; task?: Task[] }): Cluster {
  const cluster = new Cluster();
  for (const [Kind, list] of Object.entries(objects)) cluster.apply(list.map((object) => ({ Kind, ID: object.ID, Action: "create", Object: object })));
  return cluster;
}
