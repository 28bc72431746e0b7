// The current load of the objects on the screen. The managers ask the nodes for it, so nothing else is requested.

import { computed } from "vue";
import type { Usage } from "../core/usage";
import { useQuery } from "./useQuery";

export interface UsageScope {
  nodes?: string[];
  services?: string[];
  tasks?: boolean;
}

/** The API's limit for one request. */
const MAX_IDS = 100;
/** Nodes measure this often. */
const EVERY_MS = 15_000;

export function useUsage(scope: () => UsageScope) {
  const { data, error } = useQuery<Usage>(() => {
    const { nodes = [], services = [], tasks } = scope();
    const lists = Object.entries({ nodes, services }).filter(([, ids]) => ids.length > 0);
    const query = lists.map(([name, ids]) => `${name}=${ids.slice(0, MAX_IDS).map(encodeURIComponent).join(",")}`);
    return query.length > 0 ? `usage?${query.join("&")}${tasks ? "&tasks=1" : ""}` : null;
  }, { everyMs: EVERY_MS, settleMs: 250 });
  // Old figures would pass for current ones.
  const usage = computed<Partial<Usage>>(() => (error.value ? {} : (data.value ?? {})));
  const rows = computed(() => new Map([usage.value.Nodes, usage.value.Services, usage.value.Tasks].flatMap((list) => list ?? []).map((row) => [row.ID, row])));
  return { usage, rows, error };
}
