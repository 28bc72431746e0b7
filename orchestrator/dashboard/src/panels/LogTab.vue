<!-- The log of a task, service or stack. It follows the end until the user pauses or scrolls up. -->
<script setup lang="ts">
import { computed, nextTick, ref, watch } from "vue";
import { useLog } from "../composables/useLog";
import { path } from "../core/api";
import { KEPT_LINES, type LogLine } from "../core/logs";
import { lineMatches } from "../core/logText";
import { hasEnded, stackOf } from "../core/objects";
import { joined, plural } from "../core/words";
import LoadError from "../parts/LoadError.vue";
import LogRow from "../parts/LogRow.vue";
import SearchBox from "../parts/SearchBox.vue";
import { untrackedCluster } from "../state/cluster";
import { searchLogsOf } from "../state/logSearch";

const props = defineProps<{ kind: "task" | "service" | "stack"; id: string; name: string }>();

/** Scrolling up by more pixels than this pauses. */
const SLACK = 40;

const { lines, depth, paused, state, error, mayHaveEarlier, loadEarlier } = useLog({
  path: path`${props.kind}s/${props.id}/logs`,
  tasks: () => untrackedCluster().listServices()
    .filter(({ ID, Spec }) => props.id === (props.kind === "stack" ? stackOf(Spec) : ID))
    .reduce((sum, { ID }) => sum + untrackedCluster().tasksOf(ID).size, 0),
  hasEnded: () => {
    const task = untrackedCluster().tasks.get(props.id);
    return props.kind === "task" && (!task || hasEnded(task));
  },
});

const box = ref<HTMLElement | null>(null);
const search = ref("");
const wrap = ref(true);
const asFields = ref(true);
const loading = ref(false);
const word = computed(() => search.value.trim().toLowerCase());
const matching = computed(() => (word.value ? lines.value.filter((line) => lineMatches(line.text, word.value) || about(line).source.toLowerCase().includes(word.value)) : lines.value));
const shown = computed(() => matching.value.slice(-depth.value));

const known = new WeakMap<LogLine, { key: symbol; source: string }>();

/** A line's key, and the name of its task. The name is remembered, because the cluster forgets old tasks. */
function about(line: LogLine) {
  let found = known.get(line);
  if (!found) {
    const cluster = untrackedCluster();
    const task = cluster.tasks.get(line.task);
    const source = task ? `${cluster.taskName(task)}@${cluster.nodeName(task.NodeID)}` : line.task.slice(0, 12);
    known.set(line, (found = { key: Symbol(), source: props.kind === "task" ? "" : source }));
  }
  return found;
}

let followedTo = 0;

watch([shown, paused, wrap, asFields], () => {
  if (paused.value || !box.value) return;
  box.value.scrollTop = box.value.scrollHeight;
  followedTo = box.value.scrollTop;
}, { flush: "post" });

function onScroll({ target }: Event) {
  const { scrollTop, scrollHeight, clientHeight } = target as HTMLElement;
  if (state.value === "Live" && scrollTop < Math.min(followedTo, scrollHeight - clientHeight) - SLACK) paused.value = true;
}

async function showEarlier() {
  const element = box.value;
  if (!element || loading.value) return;
  const fromEnd = element.scrollHeight - element.scrollTop;
  loading.value = true;
  await loadEarlier();
  loading.value = false;
  await nextTick();
  element.scrollTop = element.scrollHeight - fromEnd;
}

function download() {
  const href = URL.createObjectURL(new Blob(matching.value.map((line) => `${joined([line.time, about(line).source, line.text], " ")}\n`), { type: "text/plain" }));
  Object.assign(document.createElement("a"), { href, download: `${props.name}.log` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}
</script>

<template>
  <div class="tools">
    <SearchBox v-model="search" label="Search log" />
    <button type="button" :class="{ main: paused }" @click="paused = !paused">{{ paused ? "Resume" : "Pause" }}</button>
    <button type="button" :disabled="matching.length === 0" @click="download">Download</button>
    <button type="button" @click="searchLogsOf(kind === 'task' ? id : name, search.trim())">Search stored logs</button>
    <label><input v-model="wrap" type="checkbox" /> Wrap</label>
    <label><input v-model="asFields" type="checkbox" /> JSON as fields</label>
    <span class="quiet"><span role="status">{{ paused ? "Paused" : state }}</span> · {{ word && `${matching.length} of ` }}{{ plural(lines.length, "line") }}</span>
  </div>
  <LoadError what="the log" :error="error" />
  <div ref="box" class="scroll log" :class="{ wrap }" tabindex="0" role="region" aria-label="Log lines" @scroll.passive="onScroll">
    <p v-if="mayHaveEarlier && depth >= KEPT_LINES" class="note quiet">For lines before these, use <code>swarmctl logs</code>.</p>
    <button v-else-if="mayHaveEarlier" type="button" class="next" @click="showEarlier">{{ loading ? "Loading …" : "Show earlier lines" }}</button>
    <p v-if="shown.length === 0 && !error" class="empty">{{ lines.length > 0 ? "No loaded line matches." : state === "Ended" ? "The log is empty." : "No lines yet." }}</p>
    <ul><LogRow v-for="line in shown" :key="about(line).key" :line="line" :source="about(line).source" :word="word" :as-fields="asFields" /></ul>
  </div>
</template>
