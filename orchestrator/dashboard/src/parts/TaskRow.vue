<!-- A task in a list: its state, node and age, and why it is not running. -->
<script setup lang="ts">
import { computed } from "vue";
import { imageOf, type Task } from "../core/objects";
import { joined, since } from "../core/words";
import { cluster, now } from "../state/cluster";
import { linkTo } from "../state/route";
import { summarise } from "./task";

const props = defineProps<{ task: Task }>();
const summary = computed(() => summarise(props.task));
</script>

<template>
  <a class="row" :class="summary.phase" :href="linkTo('task', task.ID)">
    <span class="mark" aria-hidden="true" />
    <b>{{ summary.name }}</b>
    <span class="state">{{ summary.state }}</span>
    <span class="quiet">{{ joined([cluster().nodeName(task.NodeID), since(task.Status.Timestamp, now)]) }}</span>
    <span class="why" :title="summary.why">{{ summary.why || imageOf(task) }}</span>
  </a>
</template>
