<!-- Events of the cluster, or of the service, stack or node that `scope` names; newest first. -->
<script setup lang="ts">
import { computed, ref, watch } from "vue";
import { useHistory } from "../composables/useHistory";
import { eventMatches, KEPT_EVENTS, keyOf } from "../core/history";
import { capitalise } from "../core/words";
import EventRow from "./EventRow.vue";
import LoadError from "./LoadError.vue";
import SearchBox from "./SearchBox.vue";

const props = defineProps<{ label: string; scope?: Record<string, string> }>();

const PERIODS = { "Last hour": 1, "Last 8 hours": 8, "Last 24 hours": 24, "Last 7 days": 168 };
const KINDS = ["task", "service", "stack", "node", "network", "secret", "config", "cluster"];
/** Rows that are rendered at first, and added by each click. */
const PAGE = 200;

const search = ref("");
const hours = ref(24);
const kind = ref("");
const level = ref("");
/** Seconds since 1970; 0 follows the present. */
const until = ref(0);
const limit = ref(PAGE);
const since = computed(() => Math.floor(Date.now() / 1000) - hours.value * 3600);

watch([hours, kind, level], () => (until.value = 0), { flush: "sync" });
watch([hours, kind, level, until], () => (limit.value = PAGE));

const { events, error, isLoading } = useHistory(() => ({ ...props.scope, since: String(since.value), until: String(until.value || ""), kinds: kind.value, level: level.value }));
const matching = computed(() => events.value.filter((event) => eventMatches(event, search.value.trim().toLowerCase())));

function showEarlier() {
  const oldest = Math.ceil(Date.parse(events.value.at(-1)?.Time ?? "") / 1000);
  // Moves on even if a whole page happened within one second.
  until.value = until.value ? Math.min(oldest, until.value - 1) : oldest;
}
</script>

<template>
  <div class="tools">
    <SearchBox v-model="search" label="Search events" />
    <select v-model="hours" aria-label="Period"><option v-for="(value, name) in PERIODS" :key="name" :value="value">{{ name }}</option></select>
    <select v-model="level" aria-label="Level"><option value="">All levels</option><option value="warning">Problems</option><option value="error">Errors</option></select>
    <select v-if="!scope" v-model="kind" aria-label="Kind">
      <option value="">All kinds</option><option v-for="name in KINDS" :key="name" :value="name">{{ capitalise(name) }}</option>
    </select>
    <button v-if="until" type="button" @click="until = 0">Back to latest</button>
  </div>
  <LoadError what="events" :error="error" />
  <div class="scroll events" tabindex="0" role="region" :aria-label="label">
    <p v-if="matching.length === 0 && !error" class="empty">{{ isLoading ? "Loading …" : "No matching events." }}</p>
    <ul><EventRow v-for="event in matching.slice(0, limit)" :key="keyOf(event)" :event="event" /></ul>
    <button v-if="matching.length > limit" type="button" class="next" @click="limit += PAGE">Show more</button>
    <button v-else-if="events.length >= KEPT_EVENTS" type="button" class="next" @click="showEarlier">Show earlier events</button>
  </div>
</template>
