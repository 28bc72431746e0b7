<!-- The log of a service or a task as it grows. -->
<script setup lang="ts">
import { computed, onBeforeUnmount, shallowRef, ref, watch } from "vue";
import { inOrder, KEPT_LINES, LogReader, type LogLine } from "../core/logs";
import { request, messageOf } from "../core/stream";
import { cluster, hues, settings } from "../state";
import VirtualRows from "./VirtualRows.vue";

const props = defineProps<{ id: string }>();

/** Lines of each task to begin with. */
const TAIL = 200;

const lines = shallowRef<LogLine[]>([]);
const stick = ref(true);
const search = ref("");
const state = ref("");
const word = computed(() => search.value.trim().toLowerCase());
const shown = computed(() => (word.value ? lines.value.filter((line) => line.text.toLowerCase().includes(word.value)) : lines.value));
const ofService = computed(() => props.id.startsWith("service:"));
let stop = new AbortController();
let waiting: LogLine[] = [];
let frame = 0;

function show() {
  frame = 0;
  const all = inOrder(lines.value, waiting);
  waiting = [];
  lines.value = all.length > KEPT_LINES ? all.slice(-KEPT_LINES) : all;
}

async function read(of: string, signal: AbortSignal) {
  const [kind, id] = of.split(":");
  state.value = "reading …";
  try {
    const query = `stdout=1&stderr=1&follow=1&timestamps=1&details=1&tail=${TAIL}`;
    const answer = await request(`${settings.value.api}${kind}s/${id}/logs?${query}`, { signal });
    const reader = new LogReader(!answer.headers.get("content-type")?.includes("raw-stream"));
    const body = answer.body?.getReader();
    state.value = "live";
    for (;;) {
      const part = await body?.read();
      if (!part || part.done) break;
      waiting.push(...reader.push(part.value));
      frame ||= requestAnimationFrame(show);
    }
    state.value = "the log has ended";
  } catch (error) {
    if (!signal.aborted) state.value = `no log: ${messageOf(error)}`;
  }
}

watch(
  () => props.id,
  (id) => {
    stop.abort();
    stop = new AbortController();
    lines.value = [];
    waiting = [];
    void read(id, stop.signal);
  },
  { immediate: true },
);
onBeforeUnmount(() => {
  stop.abort();
  cancelAnimationFrame(frame);
});

function taskName(id: string): string {
  const task = cluster().tasks.get(id);
  return task ? cluster().taskName(task) : id.slice(0, 12);
}
</script>

<template>
  <div class="tools">
    <label class="search"><span class="hidden">Filter lines</span><input v-model="search" type="search" placeholder="Filter lines" autocomplete="off" /></label>
    <label><input v-model="stick" type="checkbox" /> follow</label>
    <span class="quiet" role="status">{{ state }}</span>
  </div>
  <p v-if="shown.length === 0" class="empty">{{ lines.length === 0 ? "No lines yet." : "No line matches the filter." }}</p>
  <VirtualRows class="log" :items="shown" :height="20" :id="(line) => line.number" label="Log lines" :stick="stick">
    <template #default="{ item }">
      <span class="line" :class="item.stream" :title="item.text"><span class="quiet">{{ item.time.slice(11, 23) }}</span><span v-if="ofService" class="who" :style="{ '--hue': hues.of(item.task) }">{{ taskName(item.task) }}</span>{{ item.text }}</span>
    </template>
  </VirtualRows>
</template>
