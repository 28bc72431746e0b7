<!-- A node's overview: its state, its machine, its tasks, and whether it accepts more. -->
<script setup lang="ts">
import { computed } from "vue";
import { labelList } from "../core/objects";
import { bytes, capitalise, cpus, joined, plural } from "../core/words";
import Explanation from "../parts/Explanation.vue";
import TaskRow from "../parts/TaskRow.vue";
import VirtualRows from "../parts/VirtualRows.vue";
import { cluster } from "../state/cluster";
import { isStale } from "../state/health";
import { askAvailability } from "../state/questions";
import { isAdmin, viewsAll } from "../state/settings";

const props = defineProps<{ id: string }>();

const AVAILABILITY: Record<string, string> = { drain: "draining", pause: "paused" };

const node = computed(() => cluster().nodes.get(props.id));
const tasks = computed(() => cluster().sortedOn(props.id));
const labels = computed(() => labelList(node.value?.Spec.Labels).join(", "));
const machine = computed(() => {
  const { Resources, Platform } = node.value?.Description ?? {};
  return joined([cpus(Resources?.NanoCPUs), Resources?.MemoryBytes && bytes(Resources.MemoryBytes), joined([Platform?.OS, Platform?.Architecture], "/")], ", ");
});
</script>

<template>
  <template v-if="node">
    <dl class="facts">
      <dt>State</dt><dd :class="{ 'bad-text': node.Status.State !== 'ready' }">{{ joined([isStale ? "Unknown" : capitalise(node.Status.State), AVAILABILITY[node.Spec.Availability]], ", ") }}</dd>
      <dt>Role</dt><dd>{{ capitalise(node.Spec.Role) }}{{ node.ManagerStatus?.Leader && !isStale ? ", leader" : "" }}</dd>
      <dt>Address</dt><dd>{{ node.Status.Addr || "Unknown" }}</dd>
      <dt>Machine</dt><dd>{{ machine || "Unknown" }}</dd>
      <dt>Engine</dt><dd>{{ node.Description.Engine?.EngineVersion || "Unknown" }}</dd>
      <template v-if="labels"><dt>Labels</dt><dd>{{ labels }}</dd></template>
    </dl>
    <Explanation v-if="viewsAll" kind="node" :id="id" :version="[node.Status, node.Spec.Availability, tasks.map((task) => task.Status.State)]" />
    <div v-if="isAdmin" class="buttons">
      <button v-if="node.Spec.Availability !== 'drain'" type="button" @click="askAvailability(node, 'drain')">Drain …</button>
      <button v-if="node.Spec.Availability === 'active'" type="button" @click="askAvailability(node, 'pause')">Pause …</button>
      <button v-else type="button" @click="askAvailability(node, 'active')">Activate …</button>
    </div>
    <h3>{{ plural(tasks.length, "task") }}</h3>
    <VirtualRows :items="tasks" :height="52" :id="(task) => task.ID" label="Tasks on the node"><template #default="{ item }"><TaskRow :task="item" /></template></VirtualRows>
  </template>
  <p v-else class="empty">This node no longer exists.</p>
</template>
