<!-- The frame of the page: where one is, how the cluster is, the view, and what is open beside it. -->
<script setup lang="ts">
import { computed, onMounted, watch, watchEffect } from "vue";
import { plural, since } from "./core/words";
import QuestionDialog from "./parts/QuestionDialog.vue";
import SidePanel from "./parts/SidePanel.vue";
import { linkTo, loaded, cluster, lastHeard, notice, now, place, problem, settings, store, theme, type View } from "./state";
import EventsView from "./views/EventsView.vue";
import NodesView from "./views/NodesView.vue";
import ProblemsView from "./views/ProblemsView.vue";
import ServicesView from "./views/ServicesView.vue";

const totals = computed(() => cluster().totals());
const notRunning = computed(() => cluster().notRunning().length);
const VIEWS: { view: View; label: string }[] = [
  { view: "nodes", label: "Nodes" },
  { view: "services", label: "Services" },
  { view: "problems", label: "Not running" },
  { view: "events", label: "Events" },
];
const PARTS = { nodes: NodesView, services: ServicesView, problems: ProblemsView, events: EventsView };
const summary = computed(() => {
  const t = totals.value;
  return `${t.ready} of ${plural(t.nodes, "node")} ready · ${t.running} of ${plural(t.wanted, "task")} running`;
});

watchEffect(() => {
  if (theme.value === "auto") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = theme.value;
  store("theme", theme.value);
});

let fading: ReturnType<typeof setTimeout> | undefined;
watch(notice, (text) => {
  clearTimeout(fading);
  if (text) fading = setTimeout(() => (notice.value = ""), 8_000);
});
onMounted(() => watchEffect(() => (document.title = loaded.value ? `${totals.value.running}/${totals.value.wanted} · Cluster` : "Cluster")));
</script>

<template>
  <a class="skip" href="#content" @click.prevent="($refs.content as HTMLElement).focus()">To the content</a>
  <header class="top">
    <p class="title"><span class="pulse" :class="problem === null ? 'fresh' : 'stale'" aria-hidden="true" />
      <span v-if="loaded">{{ summary }}<span class="more-words"> · {{ plural(totals.services, "service") }}</span></span><span v-else>Cluster</span>
      <span v-if="settings.readOnly && loaded" class="badge">read-only</span></p>
    <nav aria-label="Views">
      <a v-for="{ view, label } in VIEWS" :key="view" :href="linkTo(view)" :aria-current="place.view === view ? 'page' : undefined">
        {{ label }}<span v-if="view === 'problems' && notRunning > 0" class="number">{{ notRunning }}</span></a>
    </nav>
    <label class="theme" title="Colours"><span class="hidden">Colours</span>
      <select v-model="theme"><option value="auto">system</option><option value="light">light</option><option value="dark">dark</option></select></label>
  </header>
  <p v-if="problem !== null" class="banner" role="alert">
    <template v-if="loaded">Not live: {{ problem }}. What is shown is {{ since(new Date(lastHeard).toISOString(), now) }} old. Connecting again …</template>
    <template v-else>Connecting to the cluster … {{ problem === "not connected yet" ? "" : problem }}</template>
  </p>
  <div class="body">
    <main id="content" ref="content" tabindex="-1"><component :is="PARTS[place.view]" /></main>
    <SidePanel v-if="place.kind" />
  </div>
  <p class="notice" role="status" aria-live="polite">{{ notice }}</p>
  <QuestionDialog />
</template>
