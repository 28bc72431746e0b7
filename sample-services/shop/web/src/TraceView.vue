<!-- A trace as a waterfall, and its log lines. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import type { Span } from "./api";
import ErrorNotice from "./ErrorNotice.vue";
import { duration } from "./format";
import { usePolling } from "./polling";
import TraceLogs from "./TraceLogs.vue";
import { waterfall } from "./waterfall";

const props = defineProps<{ id: string }>();
const { data: spans, error } = usePolling<Span[]>(`/api/v1/traces/${props.id}`, 1000);

const showStatements = ref(false);
const isStatement = (span: Span) => "db.system.name" in span.attributes;
const trace = computed(() => waterfall(spans.value ?? []));
const rows = computed(() => trace.value.rows.filter((row) => showStatements.value || !isStatement(row.span)));
</script>

<template>
  <h1>Trace {{ id.slice(0, 8) }}</h1>
  <p v-if="error?.status === 404" class="card stack soft">No spans yet. They take a moment to arrive, and only the newest are kept.</p>
  <ErrorNotice v-else :error="error" />
  <template v-if="spans">
    <section class="card waterfall" aria-label="Spans">
      <div class="span axis">
        <label><input v-model="showStatements" type="checkbox" />Show {{ spans.filter(isStatement).length }} database statements</label>
        <small class="split track"><span>0</span><span>{{ duration(trace.totalMs / 2) }}</span>{{ duration(trace.totalMs) }}</small>
      </div>
      <details v-for="{ span, depth, left, width } in rows" :key="span.id" :data-service="span.service">
        <summary class="span">
          <span class="name" :style="{ '--depth': depth }">
            <b class="service">{{ span.service }}</b> {{ span.name }} <span v-if="span.failed" class="badge cancelled">failed</span>
          </span>
          <small>{{ duration((span.end_us - span.start_us) / 1000) }}</small>
          <span class="track"><i :class="{ statement: isStatement(span) }" :style="{ marginLeft: `${left}%`, width: `${width}%` }" /></span>
        </summary>
        <p v-for="(value, key) in { span: span.id, ...span.attributes }" :key="key"><code><span class="soft">{{ key }}</span> {{ value }}</code></p>
      </details>
    </section>
    <TraceLogs :id="id" />
  </template>
</template>
