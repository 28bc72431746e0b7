// Loads the rows of the secrets, configs, networks or routes view.

import { fileRow, networkRow, routeRow, type FullService, type Network, type ResourceRow, type StoredFile } from "../core/resources";
import type { Schemas } from "../core/schema";
import { api } from "../state/settings";
import { useQuery } from "./useQuery";

export type ResourceKind = "secrets" | "configs" | "networks" | "routes";

export function useResources(kind: ResourceKind) {
  async function load(_: string, signal: AbortSignal): Promise<ResourceRow[]> {
    const services = await api.value.get<FullService[]>("services", signal);
    if (kind === "routes") return (await api.value.get<Schemas["IngressStatus"]>("ingress", signal)).Routes.map((route, position) => routeRow(route, position, services));
    if (kind === "networks") return (await api.value.get<Network[]>(kind, signal)).map((network) => networkRow(network, services));
    return (await api.value.get<StoredFile[]>(kind, signal)).map((file) => fileRow(kind, file, services));
  }
  return useQuery(() => kind, { load, everyMs: 30_000 });
}
