<!-- One node with its tasks. Arrow keys lead from task to task; Tab leads on to the next node. -->
<script setup lang="ts">
import { computed, nextTick, ref } from "vue";
import { downText } from "../core/health";
import { labelList, nodeName, type Node, type Task } from "../core/objects";
import type { Density } from "../core/windows";
import type { UsageRow } from "../core/usage";
import { bytes, cpus, joined, plural } from "../core/words";
import { isStale, report } from "../state/health";
import { linkTo } from "../state/route";
import Meter from "./Meter.vue";
import TaskBox from "./TaskBox.vue";
import TaskDots from "./TaskDots.vue";

const props = defineProps<{ node: Node; tasks: readonly Task[]; density: Density; usage?: UsageRow }>();

const root = ref<HTMLElement | null>(null);
/** The task that Tab leads to. */
const chosen = ref(0);
const drawn = computed(() => props.tasks.slice(0, props.density.most));
const stop = computed(() => Math.min(chosen.value, drawn.value.length - 1));
const facts = computed(() => {
  const { NanoCPUs, MemoryBytes } = props.node.Description.Resources ?? {};
  return joined([plural(props.tasks.length, "task"), cpus(NanoCPUs), MemoryBytes && bytes(MemoryBytes)]);
});
const state = computed(() => props.node.Status.State);
const labels = computed(() => labelList(props.node.Spec.Labels));
const RESOURCES = ["CPU", "Memory", "Disk"] as const;

const STEPS: Record<string, number> = { ArrowDown: 1, ArrowRight: 1, ArrowUp: -1, ArrowLeft: -1, Home: -Infinity, End: Infinity };

async function move(event: KeyboardEvent) {
  const step = STEPS[event.key];
  if (step === undefined || drawn.value.length === 0) return;
  event.preventDefault();
  chosen.value = Math.max(0, Math.min(drawn.value.length - 1, stop.value + step));
  await nextTick();
  root.value?.querySelectorAll<HTMLElement>("button.task")[stop.value]?.focus();
}
</script>

<template>
  <article ref="root" class="node" :class="{ down: state !== 'ready', narrow: density.name !== 'cards' }" :aria-label="`node ${nodeName(node)}`">
    <header>
      <h2><a :href="linkTo('node', node.ID)">{{ nodeName(node) }}</a></h2>
      <p class="badges">
        <span v-if="isStale" class="badge">unknown</span>
        <span v-else class="badge" :class="state === 'ready' ? 'good' : 'bad'">{{ state }}</span>
        <span v-if="node.Spec.Availability !== 'active'" class="badge wait">{{ node.Spec.Availability === "drain" ? "draining" : "paused" }}</span>
        <span class="badge" :class="{ accent: node.Spec.Role === 'manager' }">{{ node.Spec.Role }}</span>
        <span v-if="node.ManagerStatus?.Leader && !isStale" class="badge accent">leader</span>
        <span v-for="label in labels" :key="label" class="badge">{{ label }}</span>
      </p>
      <p class="facts">{{ facts }}</p>
      <p v-if="state !== 'ready'" class="none bad-text">{{ downText(report, node) }}</p>
      <div v-else-if="usage && !isStale" class="meters"><Meter v-for="resource in RESOURCES" :key="resource" :row="usage" :resource="resource" show="share" /></div>
    </header>
    <p v-if="drawn.length === 0" class="none">No tasks</p>
    <TaskDots
      v-else-if="density.name === 'dots'"
      :aria-label="`tasks on ${nodeName(node)}`"
      :tasks="drawn"
      :stop="stop"
      @keydown="move"
      @focused="chosen = $event"
    />
    <div v-else class="tasks" :class="density.name" role="group" :aria-label="`tasks on ${nodeName(node)}`" @keydown="move">
      <TaskBox v-for="(task, at) in drawn" :key="task.ID" :task="task" :density="density.name" :stop="at === stop" @focused="chosen = at" />
    </div>
    <a v-if="tasks.length > drawn.length" class="more" :href="linkTo('node', node.ID)">{{ tasks.length - drawn.length }} more</a>
  </article>
</template>
