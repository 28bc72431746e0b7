<!-- One task: a box in its service's colour with image, state and since when. -->
<script setup lang="ts">
import { computed } from "vue";
import { imageOf, type Task } from "../core/objects";
import { since } from "../core/words";
import { now, open } from "../state";
import { whole, wordsOf } from "./task";

const props = defineProps<{ task: Task; density: "cards" | "rows"; stop: boolean }>();
defineEmits<{ focused: [] }>();

const words = computed(() => wordsOf(props.task));
const age = computed(() => since(props.task.Status.Timestamp, now.value));
</script>

<template>
  <button
    type="button"
    class="task"
    :class="[density, words.phase]"
    :style="{ '--hue': words.hue }"
    :title="whole(task, words)"
    :tabindex="stop ? 0 : -1"
    @click="open('task', task.ID)"
    @focus="$emit('focused')"
  >
    <span class="line">
      <span class="mark" aria-hidden="true" />
      <b class="name">{{ words.name }}</b>
      <span v-if="task.Failures" class="failures">{{ task.Failures }}×</span>
      <span v-if="density === 'rows'" class="state">{{ words.state }}</span>
      <span class="age">{{ age }}</span>
    </span>
    <template v-if="density === 'cards'">
      <span class="small"><b>{{ words.state }}</b> · {{ imageOf(task) }}</span>
      <span class="small" :class="{ why: words.why }">{{ words.why || task.Status.ContainerStatus?.ContainerID?.slice(0, 12) || "&nbsp;" }}</span>
    </template>
  </button>
</template>
