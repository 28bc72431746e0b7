<!-- A task's overview: where it is, its state, and the last failure in its slot. -->
<script setup lang="ts">
import { computed } from "vue";
import { imageOf, isFailing } from "../core/objects";
import { capitalise, clock, since } from "../core/words";
import Explanation from "../parts/Explanation.vue";
import LastFailure from "../parts/LastFailure.vue";
import { summarise } from "../parts/task";
import { cluster, now } from "../state/cluster";
import { linkTo } from "../state/route";

const props = defineProps<{ id: string }>();
const task = computed(() => cluster().tasks.get(props.id));
const container = computed(() => task.value?.Status.ContainerStatus);
</script>

<template>
  <template v-if="task">
    <dl class="facts">
      <dt>State</dt><dd>{{ capitalise(summarise(task).state) }}</dd>
      <dt>Since</dt><dd>{{ clock(task.Status.Timestamp, now) }} ({{ since(task.Status.Timestamp, now) }})</dd>
      <template v-if="task.Status.Err && !isFailing(task)"><dt>Reason</dt><dd class="wait-text">{{ task.Status.Err }}</dd></template>
      <dt>Service</dt><dd><a :href="linkTo('service', task.ServiceID)">{{ cluster().serviceName(task.ServiceID) }}</a></dd>
      <dt>Node</dt><dd><a v-if="task.NodeID" :href="linkTo('node', task.NodeID)">{{ cluster().nodeName(task.NodeID) }}</a><template v-else>None yet</template></dd>
      <dt>Image</dt><dd class="code">{{ imageOf(task) }}</dd>
      <template v-if="container?.ContainerID">
        <dt>Container</dt><dd class="code">{{ container.ContainerID.slice(0, 12) }}</dd>
        <template v-if="['failed', 'complete', 'shutdown'].includes(task.Status.State)"><dt>Exit code</dt><dd>{{ container.ExitCode ?? "Unknown" }}</dd></template>
      </template>
      <dt>ID</dt><dd class="code">{{ task.ID }}</dd>
    </dl>
    <LastFailure v-if="isFailing(task)" :task="task" />
    <Explanation kind="task" :id="id" :version="[task.Status, task.DesiredState]" />
  </template>
  <p v-else class="empty">This task no longer exists. Its service lists the task that replaced it.</p>
</template>
