<!-- The load of a node, service or task: now, over time, and by task. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { useQuery } from "../composables/useQuery";
import { useUsage } from "../composables/useUsage";
import { path } from "../core/api";
import type { Kind } from "../core/objects";
import { SECONDS, type Resource, type UsageHistory } from "../core/usage";
import { bytes, cores, firstFew } from "../core/words";
import LoadChart from "../parts/LoadChart.vue";
import LoadError from "../parts/LoadError.vue";
import Meter from "../parts/Meter.vue";
import { cluster } from "../state/cluster";
import { linkTo } from "../state/route";

const props = defineProps<{ kind: Kind; id: string }>();

const TOP_TASKS = 10;

const range = ref<keyof typeof SECONDS>("hour");
const order = ref<Resource>("CPU");
const { usage, rows, error } = useUsage(() => {
  if (props.kind !== "task") return { [`${props.kind}s`]: [props.id], tasks: true };
  const { NodeID, ServiceID } = cluster().tasks.get(props.id) ?? {};
  return NodeID && ServiceID ? { nodes: [NodeID], services: [ServiceID], tasks: true } : {};
});
const { data: history, error: historyError } = useQuery<UsageHistory>(() => path`usage/${props.kind}/${props.id}?range=${range.value}`, { everyMs: 60_000 });

const row = computed(() => rows.value.get(props.id));
const chart = computed(() => {
  const all = history.value?.Points ?? [];
  const to = Math.max(Date.now() / 1000, all.at(-1)?.Time ?? 0);
  const from = to - SECONDS[range.value];
  return { points: all.filter(({ Time }) => Time >= from), span: { from, to, step: history.value?.Step ?? 0 } };
});
const silent = computed(() => [...new Set([usage.value.Missing, history.value?.Missing].flatMap((nodes) => nodes ?? []).map(({ Name, Error }) => `${Name} (${Error})`))]);
const busiest = computed(() => [...(usage.value.Tasks ?? [])].sort((a, b) => b.Used[order.value] - a.Used[order.value]).slice(0, TOP_TASKS));
</script>

<template>
  <LoadError what="usage figures" :error="error ?? historyError" />
  <p v-if="silent.length > 0" class="wait-text">Figures are missing from {{ firstFew(silent, 3) }}.</p>
  <div v-if="row" class="current-load">
    <Meter :row="row" resource="CPU" show="all" />
    <Meter :row="row" resource="Memory" show="all" />
    <Meter v-if="kind === 'node'" :row="row" resource="Disk" show="all" />
  </div>
  <div class="between">
    <h3>Over time</h3>
    <select v-model="range" aria-label="Period"><option value="hour">Last hour</option><option value="day">Last 24 hours</option></select>
  </div>
  <template v-if="chart.points.length > 0">
    <LoadChart v-bind="chart" title="CPU" :series="[{ metric: 'CPU' }]" />
    <LoadChart v-bind="chart" title="Memory" :series="[{ metric: 'Memory' }]" />
    <LoadChart v-bind="chart" title="Network" :series="[{ metric: 'NetworkIn', label: 'in' }, { metric: 'NetworkOut', label: 'out' }]" />
    <LoadChart v-bind="chart" title="Disk I/O" :series="[{ metric: 'DiskRead', label: 'read' }, { metric: 'DiskWrite', label: 'write' }]" />
    <LoadChart v-if="kind === 'node'" v-bind="chart" title="Disk space" :series="[{ metric: 'Disk' }]" />
  </template>
  <p v-else-if="!historyError" class="empty">{{ history ? "There are no figures for this period yet." : "Loading …" }}</p>
  <template v-if="kind !== 'task' && busiest.length > 0">
    <div class="between">
      <h3>Busiest tasks</h3>
      <select v-model="order" aria-label="Order"><option value="CPU">By CPU</option><option value="Memory">By memory</option></select>
    </div>
    <table>
      <thead><tr><th>Task</th><th>CPU</th><th>Memory</th></tr></thead>
      <tbody>
        <tr v-for="{ ID, Name, Used } in busiest" :key="ID"><td><a :href="linkTo('task', ID, 'load')">{{ Name }}</a></td><td>{{ cores(Used.CPU) }}</td><td>{{ bytes(Used.Memory) }}</td></tr>
      </tbody>
    </table>
  </template>
</template>
