<!-- Whatever should run and does not, each with its reason. -->
<script setup lang="ts">
import { computed } from "vue";
import { nodeName } from "../core/objects";
import { plural } from "../core/words";
import TaskRow from "../parts/TaskRow.vue";
import VirtualRows from "../parts/VirtualRows.vue";
import { linkTo, loaded, cluster } from "../state";

const tasks = computed(() => cluster().notRunning());
const nodes = computed(() => cluster().listNodes().filter((node) => node.Status.State !== "ready" || node.Spec.Availability !== "active"));
</script>

<template>
  <div class="view">
    <h1 class="hidden">What does not run</h1>
    <ul v-if="nodes.length > 0" class="sentences" aria-label="Nodes">
      <li v-for="node in nodes.slice(0, 20)" :key="node.ID">
        <a :href="linkTo('problems', 'node', node.ID)">{{ nodeName(node) }}</a> is {{ node.Status.State }}, {{ node.Spec.Availability }}<template v-if="node.Status.Message">: {{ node.Status.Message }}</template>
      </li>
      <li v-if="nodes.length > 20" class="quiet">and {{ nodes.length - 20 }} more nodes</li>
    </ul>
    <p v-if="loaded && tasks.length === 0" class="empty good-text">Everything is running.</p>
    <h2 v-else class="count">{{ plural(tasks.length, "task should run and does not", "tasks should run and do not") }}</h2>
    <VirtualRows :items="tasks" :height="52" :id="(task) => task.ID" label="Tasks that do not run"><template #default="{ item }"><TaskRow :task="item" /></template></VirtualRows>
  </div>
</template>
