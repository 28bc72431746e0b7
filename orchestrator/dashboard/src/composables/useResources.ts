// Loads the rows of the secrets, configs, networks, volumes or routes view.

import { messageOf, isUnsupported, path } from "../core/api";
import { fileRow, networkRow, routeRow, volumeRow, type FullService, type Network, type ResourceRow, type StoredFile, type Volume } from "../core/resources";
import { limiter } from "../core/retry";
import type { Schemas } from "../core/schema";
import { untrackedCluster } from "../state/cluster";
import { api } from "../state/settings";
import { useQuery } from "./useQuery";

export type ResourceKind = "secrets" | "configs" | "networks" | "volumes" | "routes";

interface Listing {
  rows: ResourceRow[];
  /** Nodes whose volumes could not be listed, each with the reason. */
  missing?: string[];
}

const limit = limiter(3);

/** Volumes belong to nodes, so only those of `nodes` are listed. */
export function useResources(kind: ResourceKind, nodes: () => string[]) {
  async function load(_: string, signal: AbortSignal): Promise<Listing> {
    const services = await api.value.get<FullService[]>("services", signal);
    if (kind === "volumes") return volumes(nodes(), services, signal);
    if (kind === "routes") return { rows: (await api.value.get<Schemas["IngressStatus"]>("ingress", signal)).Routes.map((route, position) => routeRow(route, position, services)) };
    if (kind === "networks") return { rows: (await api.value.get<Network[]>(kind, signal)).map((network) => networkRow(network, services)) };
    return { rows: (await api.value.get<StoredFile[]>(kind, signal)).map((file) => fileRow(kind, file, services)) };
  }
  return useQuery(() => (kind === "volumes" ? nodes().join() : kind), { load, everyMs: 30_000 });
}

async function volumes(nodes: string[], services: FullService[], signal: AbortSignal): Promise<Listing> {
  const missing: string[] = [];
  const lists = await Promise.all(nodes.map(async (id) => {
    const name = untrackedCluster().nodeName(id);
    try {
      if (untrackedCluster().nodes.get(id)?.Status.State !== "ready") throw new Error("the node is down");
      const { Volumes } = await limit(() => api.value.get<{ Volumes: Volume[] | null }>(path`nodes/${id}/volumes`, signal));
      return (Volumes ?? []).map((volume) => volumeRow(volume, { id, name }, services));
    } catch (error) {
      if (isUnsupported(error)) throw error;
      missing.push(`${name} (${messageOf(error)})`);
      return [];
    }
  }));
  return { rows: lists.flat(), missing };
}
