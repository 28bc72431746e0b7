<!-- What happened, newest first. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import type { Happening } from "../core/events";
import { clock } from "../core/words";
import VirtualRows from "../parts/VirtualRows.vue";
import { linkTo, happenings, now } from "../state";

const search = ref("");
const kind = ref("all");
const shown = computed<Happening[]>(() => {
  const word = search.value.trim().toLowerCase();
  return happenings().filter((entry) =>
    (kind.value === "all" || (kind.value === "grave" ? entry.grave : entry.kind === kind.value)) &&
    (word === "" || entry.name.toLowerCase().includes(word) || entry.text.toLowerCase().includes(word)));
});

function href(entry: Happening): string | undefined {
  const known = entry.kind === "service" || entry.kind === "node" || entry.kind === "task";
  return known && entry.id ? linkTo("events", entry.kind as "service" | "node" | "task", entry.id) : undefined;
}
</script>

<template>
  <div class="view">
    <h1 class="hidden">Events</h1>
    <div class="tools">
      <label class="search"><span class="hidden">Filter by name or words</span>
        <input v-model="search" type="search" placeholder="Filter by name or words" autocomplete="off" spellcheck="false" /></label>
      <label><span class="hidden">Events shown</span>
        <select v-model="kind">
          <option value="all">everything</option><option value="grave">failures</option><option value="service">services</option>
          <option value="node">nodes</option><option value="task">tasks</option>
        </select></label>
    </div>
    <p v-if="shown.length === 0" class="empty">No matching events. Events of tasks are shown from the moment this page is opened.</p>
    <VirtualRows :items="shown" :height="44" :id="(entry) => entry.number" label="Events">
      <template #default="{ item }">
        <component :is="href(item) ? 'a' : 'span'" class="event" :class="{ grave: item.grave }" :href="href(item)">
          <time class="quiet">{{ clock(item.at, now) }}</time>
          <span class="quiet kind">{{ item.kind }}</span> <b>{{ item.name }}</b> <span class="words" :title="item.text">{{ item.text }}</span>
        </component>
      </template>
    </VirtualRows>
  </div>
</template>
