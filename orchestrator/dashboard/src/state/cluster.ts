// The live cluster, and when the page renders it.

import { ref } from "vue";
import { messageOf } from "../core/api";
import { ClusterMirror, type Cluster } from "../core/cluster";
import { Colours } from "../core/colours";
import type { Service } from "../core/objects";
import { reconnecting, watchCluster } from "../core/stream";
import { api, loadSettings } from "./settings";

/** The shortest time between two renders: faster than people read, with time left for scrolling. */
const PERIOD_MS = 100;
/** The same while the tab is hidden. */
const HIDDEN_MS = 1_000;

const mirror = new ClusterMirror();
export const colours = new Colours();

/** Counts the frames in which something changed. */
export const tick = ref(0);
/** The clock, updated once a second. */
export const now = ref(Date.now());
/** Why the page is not live; null while it is. */
export const disconnected = ref<string | null>(null);
export const lastHeard = ref(0);
/** Whether the cluster has been received at least once. */
export const loaded = ref(false);

/** The cluster. A component that calls this is rendered again when anything changes. */
export function cluster(): Cluster {
  void tick.value;
  return mirror.cluster;
}

/** The cluster, for components that are rendered again through their props. */
export const untrackedCluster = (): Cluster => mirror.cluster;

export async function start(): Promise<void> {
  setInterval(() => (now.value = Date.now()), 1_000);
  await reconnecting(() => loadSettings().then(() => "done" as const), (error) => (disconnected.value = messageOf(error)));
  await watchCluster(api.value, {
    line: (line) => {
      mirror.take(line);
      lastHeard.value = Date.now();
      scheduleRender();
    },
    state: (problem) => {
      if (problem === null) mirror.begin();
      disconnected.value = problem;
    },
  });
}

let scheduled = false;
let renderedAt = 0;

function scheduleRender(): void {
  if (scheduled) return;
  scheduled = true;
  const render = () => {
    scheduled = false;
    renderedAt = performance.now();
    assignColours();
    loaded.value = mirror.revision > 0;
    tick.value += 1;
  };
  if (document.hidden) setTimeout(render, HIDDEN_MS);
  else setTimeout(() => requestAnimationFrame(render), renderedAt + PERIOD_MS - performance.now());
}

let coloured: readonly Service[] = [];

/** Oldest services first, so that a new service does not change the colours after a reload. */
function assignColours(): void {
  if (mirror.cluster.listServices() === coloured) return;
  coloured = mirror.cluster.listServices();
  colours.assign([...coloured].sort((a, b) => Date.parse(a.CreatedAt) - Date.parse(b.CreatedAt)).map(({ Spec }) => Spec.Name));
}
