<!-- A node's tasks as dots, in one component for all of them: there are thousands in sight. -->
<script setup lang="ts">
import { computed } from "vue";
import type { Task } from "../core/objects";
import { now, open } from "../state";
import { whole, wordsOf } from "./task";

const props = defineProps<{ tasks: readonly Task[]; stop: number }>();
const emit = defineEmits<{ focused: [at: number] }>();

const dots = computed(() =>
  props.tasks.map((task) => {
    const words = wordsOf(task);
    return { phase: words.phase, hue: words.hue, label: whole(task, words) };
  }),
);

/** Which dot an event is about. */
function at(event: Event): number {
  return Number((event.target as HTMLElement).dataset.at ?? -1);
}

/** Since when is worked out when somebody points at it: it changes every second. */
function point(event: Event) {
  const task = props.tasks[at(event)];
  if (task) (event.target as HTMLElement).title = whole(task, wordsOf(task), now.value);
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
      v-memo="[dot.phase, dot.hue, dot.label, n === stop]"
      type="button"
      class="task dots"
      :class="dot.phase"
      :style="{ '--hue': dot.hue }"
      :data-at="n"
      :aria-label="dot.label"
      :tabindex="n === stop ? 0 : -1"
    />
  </div>
</template>
