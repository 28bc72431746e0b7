<!-- One task: a box in its service's colour with its state, image and age. -->
<script setup lang="ts">
import { computed } from "vue";
import { imageOf, type Task } from "../core/objects";
import { since } from "../core/words";
import { now } from "../state/cluster";
import { open } from "../state/route";
import { summarise, taskLabel } from "./task";

const props = defineProps<{ task: Task; density: "cards" | "rows"; stop: boolean }>();
defineEmits<{ focused: [] }>();

const summary = computed(() => summarise(props.task));
const age = computed(() => since(props.task.Status.Timestamp, now.value));
</script>

<template>
  <button
    type="button"
    class="task"
    :class="[density, summary.phase]"
    :style="{ '--colour': summary.colour }"
    :title="taskLabel(task, summary)"
    :tabindex="stop ? 0 : -1"
    @click="open('task', task.ID)"
    @focus="$emit('focused')"
  >
    <span class="line">
      <span class="mark" aria-hidden="true" />
      <b class="name">{{ summary.name }}</b>
      <span v-if="task.Failures" class="failures">{{ task.Failures }}×</span>
      <span v-if="density === 'rows'" class="state">{{ summary.state }}</span>
      <span class="age">{{ age }}</span>
    </span>
    <span v-if="density === 'cards'" class="small" :class="{ why: summary.why }"><b>{{ summary.state }}</b> · {{ summary.why || imageOf(task) }}</span>
  </button>
</template>
