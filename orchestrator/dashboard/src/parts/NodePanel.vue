<!-- A node: what it is, how it is, its tasks, and whether it takes more. -->
<script setup lang="ts">
import { computed, toRef } from "vue";
import { cpus, plural, memory } from "../core/words";
import { cluster, settings, tick } from "../state";
import { useExplanation } from "./explain";
import { askAvailability } from "./questions";
import TaskRow from "./TaskRow.vue";
import VirtualRows from "./VirtualRows.vue";

const props = defineProps<{ id: string }>();
const node = computed(() => cluster().nodes.get(props.id));
const tasks = computed(() => cluster().sorted(cluster().tasksOn(props.id).values()));
const { sentences, failure } = useExplanation(
  "node",
  toRef(props, "id"),
  () => tick.value && JSON.stringify([node.value?.Status, node.value?.Spec.Availability, tasks.value.map((t) => t.Status.State)]),
);
</script>

<template>
  <template v-if="node">
    <dl class="facts">
      <dt>Role</dt><dd>{{ node.Spec.Role }}{{ node.ManagerStatus?.Leader ? ", leader" : "" }}</dd>
      <dt>State</dt><dd>{{ node.Status.State }}, {{ node.Spec.Availability }}</dd>
      <dt>Address</dt><dd>{{ node.Status.Addr || "unknown" }}</dd>
      <dt>Machine</dt>
      <dd>{{ [cpus(node.Description.Resources?.NanoCPUs), memory(node.Description.Resources?.MemoryBytes), `${node.Description.Platform?.OS ?? ""}/${node.Description.Platform?.Architecture ?? ""}`].filter(Boolean).join(", ") }}</dd>
      <dt>Engine</dt><dd>{{ node.Description.Engine?.EngineVersion ?? "unknown" }}</dd>
      <template v-for="(value, key) in node.Spec.Labels ?? {}" :key="key"><dt>Label</dt><dd>{{ value ? `${key}=${value}` : key }}</dd></template>
    </dl>
    <ul class="sentences" aria-label="Status"><li v-for="sentence in sentences" :key="sentence">{{ sentence }}</li></ul>
    <p v-if="failure" class="bad-text">It cannot be explained just now: {{ failure }}</p>
    <div v-if="!settings.readOnly" class="buttons">
      <button v-if="node.Spec.Availability !== 'drain'" type="button" @click="askAvailability(node, 'drain')">Drain …</button>
      <button v-if="node.Spec.Availability === 'active'" type="button" @click="askAvailability(node, 'pause')">Pause …</button>
      <button v-if="node.Spec.Availability !== 'active'" type="button" @click="askAvailability(node, 'active')">Activate …</button>
    </div>
    <h3>{{ plural(tasks.length, "task") }}</h3>
    <VirtualRows :items="tasks" :height="52" :id="(task) => task.ID" label="Tasks on the node"><template #default="{ item }"><TaskRow :task="item" /></template></VirtualRows>
  </template>
  <p v-else class="empty">This node no longer exists.</p>
</template>
