<!-- A node's tasks as dots, in one component for all of them: there are thousands in sight. -->
<script setup lang="ts">
import { computed } from "vue";
import type { Task } from "../core/objects";
import { now } from "../state/cluster";
import { open } from "../state/route";
import { summarise, taskLabel } from "./task";

const props = defineProps<{ tasks: readonly Task[]; stop: number }>();
const emit = defineEmits<{ focused: [at: number] }>();

const dots = computed(() =>
  props.tasks.map((task) => {
    const summary = summarise(task);
    return { phase: summary.phase, colour: summary.colour, label: taskLabel(task, summary) };
  }),
);

/** Which dot an event is about. */
function at(event: Event): number {
  return Number((event.target as HTMLElement).dataset.at ?? -1);
}

/** The tooltip is built on hover, because its age changes every second. */
function point(event: Event) {
  const task = props.tasks[at(event)];
  if (task) (event.target as HTMLElement).title = taskLabel(task, summarise(task), now.value);
}

function press(event: Event) {
  const task = props.tasks[at(event)];
  if (task) open("task", task.ID);
}
</script>

<template>
  <div class="tasks dots" role="group" @click="press" @pointerover="point" @focusin="emit('focused', at($event))">
    <button
      v-for="(dot, n) in dots"
      :key="n"
      v-memo="[dot.phase, dot.colour, dot.label, n === stop]"
      type="button"
      class="task dots"
      :class="dot.phase"
      :style="{ '--colour': dot.colour }"
      :data-at="n"
      :aria-label="dot.label"
      :tabindex="n === stop ? 0 : -1"
    />
  </div>
</template>
