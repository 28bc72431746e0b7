<!-- A task: where it is, how it is and why. -->
<script setup lang="ts">
import { computed, toRef } from "vue";
import { imageOf } from "../core/objects";
import { clock, since } from "../core/words";
import { linkTo, cluster, now, place, settings, tick } from "../state";
import { useExplanation } from "./explain";

const props = defineProps<{ id: string }>();
const task = computed(() => cluster().tasks.get(props.id));
const status = computed(() => task.value?.Status);
const ended = computed(() => ["failed", "complete", "shutdown"].includes(status.value?.State ?? ""));
const { sentences, failure } = useExplanation("task", toRef(props, "id"), () => tick.value && JSON.stringify([status.value, task.value?.DesiredState]));
</script>

<template>
  <template v-if="task && status">
    <dl class="facts">
      <dt>Service</dt><dd><a :href="linkTo(place.view, 'service', task.ServiceID)">{{ cluster().serviceName(task.ServiceID) }}</a></dd>
      <dt>Node</dt>
      <dd><a v-if="task.NodeID" :href="linkTo(place.view, 'node', task.NodeID)">{{ cluster().nodeName(task.NodeID) }}</a><template v-else>none yet</template></dd>
      <dt>State</dt><dd>{{ status.State }}, wanted: {{ task.DesiredState }}</dd>
      <dt>Since</dt><dd>{{ clock(status.Timestamp, now) }} ({{ since(status.Timestamp, now) }})</dd>
      <dt>Image</dt><dd class="code">{{ imageOf(task) }}</dd>
      <template v-if="status.ContainerStatus?.ContainerID"><dt>Container</dt><dd class="code">{{ status.ContainerStatus.ContainerID.slice(0, 12) }}</dd></template>
      <template v-if="ended"><dt>Exit code</dt><dd>{{ status.ContainerStatus?.ExitCode ?? "unknown" }}</dd></template>
      <template v-if="task.Failures"><dt>Failures</dt><dd>{{ task.Failures }} in a row before it</dd></template>
      <template v-if="status.Err"><dt>Reason</dt><dd class="bad-text">{{ status.Err }}</dd></template>
      <dt>Id</dt><dd class="code">{{ task.ID }}</dd>
    </dl>
    <ul class="sentences" aria-label="Status"><li v-for="sentence in sentences" :key="sentence">{{ sentence }}</li></ul>
    <p v-if="failure" class="bad-text">It cannot be explained just now: {{ failure }}</p>
    <div class="buttons">
      <a v-if="settings.logs && task.NodeID" class="button" :href="linkTo(place.view, 'logs', `task:${id}`)">Logs</a>
    </div>
  </template>
  <p v-else class="empty">This task is gone. Its slot's newer task is in the list of its service.</p>
</template>
