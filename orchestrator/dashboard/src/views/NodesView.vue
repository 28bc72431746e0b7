<!-- Nodes with their tasks. Only those on the screen are rendered. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { imageOf, phaseOf, nodeName, type Node, type Task } from "../core/objects";
import { cardHeight, DENSITIES, autoDensity, visibleRows, rowTops, type Density } from "../core/windows";
import { plural } from "../core/words";
import { useBox } from "../composables/useBox";
import { useUsage } from "../composables/useUsage";
import NodeCard from "../parts/NodeCard.vue";
import SearchBox from "../parts/SearchBox.vue";
import TaskBox from "../parts/TaskBox.vue";
import { cluster, colours } from "../state/cluster";
import { chosenDensity } from "../state/preferences";
import { askRebalance } from "../state/questions";
import { linkToView } from "../state/route";
import { isAdmin } from "../state/settings";

const GAP = 12;

const root = ref<HTMLElement | null>(null);
const { top, height, width } = useBox(root);
const search = ref("");
const only = ref<"all" | "trouble">("all");

const density = computed<Density>(() => {
  const chosen = chosenDensity.value as Density["name"];
  return DENSITIES[chosen] ?? DENSITIES[autoDensity(cluster().nodes.size, cluster().tasks.size)];
});

const wanted = computed(() => search.value.trim().toLowerCase());
const isFiltered = computed(() => wanted.value !== "" || only.value === "trouble");

function matches(task: Task): boolean {
  if (only.value === "trouble" && phaseOf(task) === "running") return false;
  const word = wanted.value;
  return word === "" || cluster().taskName(task).toLowerCase().includes(word) || imageOf(task).toLowerCase().includes(word) ||
    task.Status.State.startsWith(word);
}

/** A node that matches the filter itself is shown with all its tasks. */
function nodeMatches(node: Node): boolean {
  const word = wanted.value;
  return only.value === "all" && word !== "" &&
    (nodeName(node).toLowerCase().includes(word) || node.Spec.Role === word || node.Status.State === word ||
      Object.entries(node.Spec.Labels ?? {}).some(([key, value]) => `${key}=${value}`.toLowerCase().includes(word)));
}

/** Nodes and how many tasks each shows. */
const shown = computed<{ node: Node; tasks: number }[]>(() => {
  const all = cluster();
  const list: { node: Node; tasks: number }[] = [];
  for (const node of all.listNodes()) {
    const here = all.tasksOn(node.ID);
    if (!isFiltered.value || nodeMatches(node)) {
      list.push({ node, tasks: here.size });
      continue;
    }
    let tasks = 0;
    for (const task of here.values()) if (matches(task)) tasks += 1;
    if (tasks > 0 || (only.value === "trouble" && wanted.value === "" && node.Status.State !== "ready")) list.push({ node, tasks });
  }
  return list;
});

/** Pixels. Wider cards are hard to read. */
const WIDEST = 460;

const columns = computed(() => {
  const fit = Math.max(1, Math.floor((width.value - GAP) / (density.value.card + GAP)));
  return Math.min(fit, Math.max(1, shown.value.length));
});
const cardWidth = computed(() => Math.max(0, Math.min(WIDEST, Math.floor((width.value - GAP * (columns.value + 1)) / columns.value))));
const tops = computed(() => {
  const heights: number[] = [];
  for (let at = 0; at < shown.value.length; at += columns.value) {
    let most = 0;
    for (const { tasks } of shown.value.slice(at, at + columns.value)) {
      most = Math.max(most, cardHeight(tasks, density.value, cardWidth.value));
    }
    heights.push(most);
  }
  return rowTops(heights, GAP);
});

const inView = computed(() => visibleRows(tops.value, top.value - 300, top.value + height.value + 300));
// Numbers, so that scrolling within a row changes nothing below.
const first = computed(() => inView.value.first);
const end = computed(() => inView.value.end);

const cards = computed(() => {
  const all = cluster();
  const list: { node: Node; tasks: readonly Task[]; at: number; left: number; top: number; height: number }[] = [];
  for (let row = first.value; row < end.value; row += 1) {
    for (let column = 0; column < columns.value; column += 1) {
      const at = row * columns.value + column;
      const entry = shown.value[at];
      if (!entry) break;
      const here = all.sortedOn(entry.node.ID);
      const tasks = isFiltered.value && !nodeMatches(entry.node) ? here.filter(matches) : here;
      list.push({
        node: entry.node,
        tasks,
        at,
        left: GAP + column * (cardWidth.value + GAP),
        top: tops.value[row] ?? 0,
        height: cardHeight(tasks.length, density.value, cardWidth.value),
      });
    }
  }
  return list;
});

const { rows: usage } = useUsage(() => ({ nodes: cards.value.filter(({ node }) => node.Status.State === "ready").map(({ node }) => node.ID) }));

const unplaced = computed(() => cluster().sortedOn("").filter(matches));
const UNPLACED_SHOWN = 24;
const services = computed(() => cluster().listServices());
const LEGEND = 60;
</script>

<template>
  <div class="view">
    <h1 class="hidden">Nodes and their tasks</h1>
    <div class="tools">
      <SearchBox v-model="search" label="Filter by node, service, image or state" />
      <label><span class="hidden">Tasks shown</span>
        <select v-model="only"><option value="all">All tasks</option><option value="trouble">Not running</option></select></label>
      <label><span class="hidden">Size of tasks</span>
        <select v-model="chosenDensity">
          <option value="auto">Size: auto</option><option value="cards">Size: cards</option><option value="rows">Size: rows</option><option value="dots">Size: dots</option>
        </select></label>
      <span class="quiet" role="status">{{ isFiltered ? `${shown.length} of ${plural(cluster().nodes.size, "node")}` : "" }}</span>
      <button v-if="isAdmin" type="button" class="end" @click="askRebalance()">Rebalance …</button>
    </div>
    <ul v-if="services.length > 0" class="legend" aria-label="Services">
      <li v-for="service in services.slice(0, LEGEND)" :key="service.ID">
        <button type="button" class="chip" :style="{ '--colour': colours.of(service.Spec.Name) }" :aria-pressed="search === service.Spec.Name"
          @click="search = search === service.Spec.Name ? '' : service.Spec.Name">
          {{ service.Spec.Name }}
          <b v-if="cluster().tally(service.ID).wanted > 0" :class="{ short: cluster().tally(service.ID).running < cluster().tally(service.ID).wanted }">{{ cluster().tally(service.ID).running }}/{{ cluster().tally(service.ID).wanted }}</b>
        </button>
      </li>
      <li v-if="services.length > LEGEND" class="quiet">and {{ services.length - LEGEND }} more</li>
    </ul>
    <section v-if="unplaced.length > 0" class="unplaced" aria-label="Tasks without a node">
      <h2>{{ plural(unplaced.length, "task is", "tasks are") }} waiting for a node <a :href="linkToView('problems')">Why?</a></h2>
      <div class="tasks cards">
        <TaskBox v-for="task in unplaced.slice(0, UNPLACED_SHOWN)" :key="task.ID" :task="task" density="cards" stop />
      </div>
    </section>
    <div ref="root" class="scroll" tabindex="0" role="region" aria-label="Nodes">
      <p v-if="shown.length === 0" class="empty">{{ isFiltered ? "Nothing matches the filter." : "The cluster has no nodes." }}</p>
      <ul class="virtual" :style="{ height: `${tops[tops.length - 1] ?? 0}px` }">
        <li
          v-for="card in cards"
          :key="card.node.ID"
          :aria-setsize="shown.length"
          :aria-posinset="card.at + 1"
          :style="{ transform: `translate(${card.left}px, ${card.top}px)`, width: `${cardWidth}px`, height: `${card.height}px` }"
        >
          <NodeCard :node="card.node" :tasks="card.tasks" :density="density" :usage="usage.get(card.node.ID)" />
        </li>
      </ul>
    </div>
  </div>
</template>
