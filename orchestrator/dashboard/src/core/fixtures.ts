// Small objects for unit tests.

import { Cluster } from "./cluster";
import type { Node, Service, Task } from "./objects";

const TIME = "2026-01-01T00:00:00Z";

export const node = (id: string, role = "worker"): Node => ({
  ID: id, Spec: { Role: role, Availability: "active" }, Description: { Hostname: id }, Status: { State: "ready" },
});

export const service = (id: string, replicas: number, more: Partial<Service> = {}): Service => ({
  ID: id, CreatedAt: TIME, Spec: { Name: id, Mode: { Replicated: { Replicas: replicas } } }, ...more,
});

export const task = (id: string, more: Partial<Task> = {}, state = "running", err = ""): Task => ({
  ID: id, CreatedAt: TIME, ServiceID: "web", NodeID: "w1", Slot: 1, DesiredState: "running",
  Status: { State: state, Timestamp: TIME, Err: err }, ...more,
});

export function clusterOf(objects: { node?: Node[]; service?: Service[]; task?: Task[] }): Cluster {
  const cluster = new Cluster();
  for (const [Kind, list] of Object.entries(objects)) cluster.apply(list.map((object) => ({ Kind, ID: object.ID, Action: "create", Object: object })));
  return cluster;
}
