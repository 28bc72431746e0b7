<!-- The last failure in a task's slot: exit code, how often, the next try, and the end of its log. -->
<script lang="ts">
import { limiter } from "../core/retry";

/** Shared by all instances, so that many failures do not take all of the browser's connections. */
const limit = limiter(2);
</script>

<script setup lang="ts">
import { computed } from "vue";
import { useQuery } from "../composables/useQuery";
import { path, withTimeout } from "../core/api";
import { failureSummary, lastAttempt } from "../core/failure";
import { LOG_FORMAT, readLog, type LogLine } from "../core/logs";
import type { Task } from "../core/objects";
import { since } from "../core/words";
import { cluster, now } from "../state/cluster";
import { linkTo } from "../state/route";
import { api, settings } from "../state/settings";
import LoadError from "./LoadError.vue";

const props = defineProps<{ task: Task }>();

/** How much of the log is shown, in lines and in characters per line. */
const LINES = 5;
const WIDTH = 400;

const attempt = computed(() => lastAttempt(cluster(), props.task));
const hasLog = computed(() => settings.value.logs && Boolean(attempt.value?.Status.ContainerStatus?.ContainerID));
const { data: log, error } = useQuery(() => (hasLog.value && attempt.value ? path`tasks/${attempt.value.ID}/logs` : null), {
  load: (target, signal) => limit(async () => {
    let lines: LogLine[] = [];
    const response = await api.value.request(`${target}?${LOG_FORMAT}&tail=${LINES}`, { signal: withTimeout(signal) });
    await readLog(response, (added) => (lines = lines.concat(added).slice(-LINES)));
    return lines.map(({ text }) => (text.length > WIDTH ? `${text.slice(0, WIDTH)} …` : text)).join("\n");
  }),
});
</script>

<template>
  <div class="failure">
    <p class="bad-text"><b>{{ failureSummary(task, attempt, now) }}</b></p>
    <p v-if="attempt">
      {{ cluster().taskName(attempt) }} on {{ cluster().nodeName(attempt.NodeID) }}, {{ since(attempt.Status.Timestamp, now) }} ago: {{ attempt.Status.Err || "its command finished" }}
    </p>
    <p v-else>{{ task.Status.Err }}</p>
    <template v-if="log">
      <pre class="output">{{ log }}</pre>
      <a :href="linkTo('task', attempt?.ID, 'logs')">Full log of this attempt</a>
    </template>
    <p v-else-if="log === ''" class="quiet">This attempt left no log.</p>
    <LoadError what="the log" :error="error" />
  </div>
</template>
