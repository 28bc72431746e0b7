// Loads the rows of the volumes view.

import { hasStatus, isUnsupported, messageOf, path } from "../core/api";
import type { FullService } from "../core/resources";
import { limiter } from "../core/retry";
import type { Schemas } from "../core/schema";
import { engineRow, withCopies, type EngineVolume } from "../core/volumes";
import { cluster, untrackedCluster } from "../state/cluster";
import { api, viewsAll } from "../state/settings";
import { useQuery } from "./useQuery";

/** Sizes and untracked volumes cost requests to each node. A larger cluster gets them for the chosen node only. */
export const MAX_NODES = 25;

const limit = limiter(3);

/** `chosen` gives a node's id, or "" for all nodes. */
export function useVolumes(chosen: () => string) {
  function asked(): string[] {
    const ids = chosen() ? [chosen()] : cluster().listNodes().map(({ ID }) => ID);
    return ids.length > MAX_NODES ? [] : ids;
  }
  async function load(_: string, signal: AbortSignal) {
    const [known, engines] = await Promise.all([tracked(chosen(), asked().length > 0, signal), ofEngines(viewsAll.value ? asked() : [], signal)]);
    const missing = new Map([...engines.missing, ...known.Missing.map((node) => [node.Name, node.Error] as const)]);
    return { rows: withCopies(engines.rows, known.Volumes), missing: [...missing].map(([name, why]) => `${name} (${why})`) };
  }
  return useQuery(() => `${chosen()}/${asked().join()}`, { load, everyMs: 30_000 });
}

/** A cluster tracks nothing until its upgrade is finalized. */
async function tracked(node: string, withSizes: boolean, signal: AbortSignal): Promise<Schemas["ClusterVolumes"]> {
  try {
    return await api.value.get<Schemas["ClusterVolumes"]>(path`cluster-volumes?node=${node}&size=${String(withSizes)}`, signal);
  } catch (error) {
    if (isUnsupported(error) || hasStatus(error, 501)) return { Volumes: [], Missing: [] };
    throw error;
  }
}

async function ofEngines(nodes: string[], signal: AbortSignal) {
  const services = nodes.length > 0 ? await api.value.get<FullService[]>("services", signal) : [];
  const missing = new Map<string, string>();
  const lists = await Promise.all(nodes.map(async (id) => {
    const name = untrackedCluster().nodeName(id);
    try {
      if (untrackedCluster().nodes.get(id)?.Status.State !== "ready") throw new Error("the node is down");
      const { Volumes } = await limit(() => api.value.get<{ Volumes: EngineVolume[] | null }>(path`nodes/${id}/volumes`, signal));
      return (Volumes ?? []).map((volume) => engineRow(volume, id, name, services));
    } catch (error) {
      if (isUnsupported(error)) throw error;
      missing.set(name, messageOf(error));
      return [];
    }
  }));
  return { rows: lists.flat(), missing };
}
