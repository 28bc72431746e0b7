<!-- Searches the logs that the nodes have stored, a page at a time. -->
<script setup lang="ts">
import { computed, ref, shallowRef, watch } from "vue";
import { hasStatus, messageOf, path } from "../core/api";
import { storedLine } from "../core/logs";
import { searchQuery } from "../core/logSearch";
import { stackOf } from "../core/objects";
import type { Schemas } from "../core/schema";
import { joined, plural } from "../core/words";
import LoadError from "../parts/LoadError.vue";
import LogRow from "../parts/LogRow.vue";
import MissingNodes from "../parts/MissingNodes.vue";
import { cluster } from "../state/cluster";
import { logSearch as form, searches } from "../state/logSearch";
import { api } from "../state/settings";

/** The API pages in one direction, so the way back is the list of the cursors that led here. */
const asked = shallowRef<{ query: string; name: string; word: string; oldestFirst: boolean; cursors: string[] } | null>(null);
const page = shallowRef<Schemas["LogPage"] | null>(null);
const error = shallowRef<unknown>(null);
const mistake = ref("");
const box = ref<HTMLElement | null>(null);

const services = computed(() => cluster().listServices());
const names = computed(() => new Set(services.value.flatMap(({ Spec }) => [stackOf(Spec), Spec.Name]).filter(Boolean)));
const rows = computed(() => (page.value?.Entries ?? []).map((entry) => ({ line: storedLine(entry), source: `${joined([entry.Service, entry.Slot.slice(0, 12)], ".")}@${entry.Node}` })));

// Not polled: each search reads the logs on every node.
watch(asked, async (search, _, onCleanup) => {
  page.value = error.value = null;
  if (!search) return;
  const request = new AbortController();
  onCleanup(() => request.abort());
  try {
    page.value = await api.value.get(`swarm/logs?${search.query}${path`&cursor=${search.cursors.at(-1) ?? ""}`}`, request.signal);
  } catch (reason) {
    if (hasStatus(reason, 400)) mistake.value = messageOf(reason);
    else if (!request.signal.aborted) error.value = reason;
  }
});

watch(searches, () => {
  mistake.value = "";
  try {
    asked.value = { query: searchQuery(form, Date.now()), name: form.name.trim(), word: form.isPattern ? "" : form.text, oldestFirst: form.oldestFirst, cursors: [] };
  } catch (reason) {
    asked.value = null;
    mistake.value = messageOf(reason);
  }
}, { immediate: true });

watch(page, () => box.value?.scrollTo(0, asked.value?.oldestFirst ? 0 : box.value.scrollHeight), { flush: "post" });

/** The cursors of the neighbouring page, if there is one. */
function neighbour(side: string): string[] | null {
  if (!asked.value) return null;
  const { cursors, oldestFirst } = asked.value;
  if (oldestFirst === (side === "Newer")) return page.value?.More ? [...cursors, page.value.Cursor] : null;
  return cursors.length > 0 ? cursors.slice(0, -1) : null;
}

function turn(side: string) {
  const cursors = neighbour(side);
  if (asked.value && cursors) asked.value = { ...asked.value, cursors };
}
</script>

<template>
  <div class="view">
    <h1 class="hidden">Log search</h1>
    <form role="search" autocapitalize="off" spellcheck="false" @submit.prevent="searches += 1">
      <div class="log-search">
        <label class="field">Text <input v-model="form.text" type="search" /></label>
        <label class="field">Stack or service <input v-model="form.name" list="log-names" placeholder="Whole cluster" /></label>
        <label class="field">JSON fields <input v-model="form.fields" placeholder="level=error" /></label>
        <label class="field">Since <input v-model="form.since" placeholder="2h, yesterday" /></label>
        <label class="field">Until <input v-model="form.until" placeholder="now, 14:30" /></label>
        <datalist id="log-names"><option v-for="name in names" :key="name" :value="name" /></datalist>
      </div>
      <div class="tools">
        <label><input v-model="form.isPattern" type="checkbox" /> Regex</label>
        <label><input v-model="form.matchCase" type="checkbox" /> Match case</label>
        <label><input v-model="form.oldestFirst" type="checkbox" /> From the start</label>
        <button type="submit" class="main">Search</button>
        <span class="quiet end" role="status">{{ page ? plural(rows.length, "line") : error || mistake ? "" : "Searching …" }}</span>
        <button v-for="side in ['Older', 'Newer']" :key="side" type="button" :disabled="!neighbour(side)" @click="turn(side)">{{ side }}</button>
      </div>
    </form>
    <pre v-if="mistake" class="output bad-text" role="alert">{{ mistake }}</pre>
    <LoadError what="stored logs" :error="error" />
    <MissingNodes what="Lines" :nodes="page?.Missing" />
    <div ref="box" class="scroll log wrap" tabindex="0" role="region" aria-label="Matching lines">
      <p v-if="page && rows.length === 0" class="empty">{{ page.More ? "No line matches on this page." : page.Known || !asked?.name ? "No line matches." : `No log of ${asked.name} was found.` }}</p>
      <ul><LogRow v-for="(row, index) in rows" :key="index" v-bind="row" :word="asked?.word ?? ''" as-fields /></ul>
    </div>
  </div>
</template>
