<!-- A task in a list: state, where, since when, and why it does not run. -->
<script setup lang="ts">
import { computed } from "vue";
import { reasonOf } from "../core/cluster";
import { phaseOf, type Task } from "../core/objects";
import { since } from "../core/words";
import { linkTo, cluster, now, place } from "../state";

const props = defineProps<{ task: Task }>();
const phase = computed(() => phaseOf(props.task));
const words = computed(() => {
  const why = reasonOf(props.task);
  return phase.value === "running" || why === props.task.Status.State ? "" : why;
});
</script>

<template>
  <a class="row" :class="phase" :href="linkTo(place.view, 'task', task.ID)">
    <span class="mark" aria-hidden="true" />
    <b>{{ cluster().taskName(task) }}</b>
    <span class="state">{{ task.Status.State }}</span>
    <span class="quiet">{{ [cluster().nodeName(task.NodeID), since(task.Status.Timestamp, now)].filter(Boolean).join(" · ") }}</span>
    <span class="why" :title="words">{{ words }}</span>
  </a>
</template>
