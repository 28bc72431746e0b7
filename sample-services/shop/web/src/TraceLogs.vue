<!-- The log lines of a trace, from the cluster's log search. -->
<script setup lang="ts">
import { computed } from "vue";
import type { Logs } from "./api";
import ErrorNotice from "./ErrorNotice.vue";
import { clock } from "./format";
import { usePolling } from "./polling";

const props = defineProps<{ id: string }>();
const { data, error } = usePolling<Logs>(`/api/v1/traces/${props.id}/logs`, 3000);

/** Fields that are shown elsewhere, or are the same in nearly every line. */
const HIDDEN = ["service", "message", "level", "trace_id", "order", "version"];

const lines = computed(() =>
  data.value?.entries.map(({ time, node, text }) => {
    // A search by field finds only JSON objects.
    const fields: Record<string, string | number> = JSON.parse(text);
    const details = Object.entries(fields).filter(([key]) => !HIDDEN.includes(key)).map(([key, value]) => `${key}=${JSON.stringify(value)}`);
    return { time, node, fields, details: details.join(" ") };
  }),
);
</script>

<template>
  <h2>Logs</h2>
  <p class="soft">The same in a terminal: <code>swarmctl logs shop --field trace_id={{ id }}</code></p>
  <ErrorNotice :error="error" />
  <p v-for="node in data?.missing" :key="node.name" class="notice">The node {{ node.name }} did not answer.</p>
  <ol v-if="lines" class="card rows logs" aria-label="Logs">
    <li v-for="({ time, node, fields, details }, index) in lines" :key="index" :data-service="fields.service">
      <code class="soft">{{ clock(time) }} {{ node }}</code>
      <b class="service">{{ fields.service }}</b>
      <span v-if="fields.level !== 'info'" class="badge cancelled">{{ fields.level }}</span>
      <span class="grow">{{ fields.message }} <code class="soft">{{ details }}</code></span>
    </li>
    <li v-if="!lines.length" class="soft">No lines yet.</li>
  </ol>
</template>
