<!-- The cluster's name and health, the views, the user and the theme. -->
<script setup lang="ts">
import { computed, watchEffect } from "vue";
import type { HealthReport } from "../core/health";
import type { View } from "../core/route";
import { joined, plural } from "../core/words";
import { cluster, loaded } from "../state/cluster";
import { isStale } from "../state/health";
import { theme } from "../state/preferences";
import { linkToView, route } from "../state/route";
import { credentials, logOut } from "../state/session";
import { settings } from "../state/settings";

defineProps<{ name: string; report: HealthReport }>();

const SECTIONS: { label: string; views: [View, ...View[]] }[] = [
  { label: "Nodes", views: ["nodes"] },
  { label: "Services", views: ["services", "deploy"] },
  { label: "Not running", views: ["problems"] },
  { label: "Events", views: ["events"] },
  { label: "Logs", views: ["logs"] },
  { label: "Resources", views: ["secrets", "configs", "networks", "volumes", "routes"] },
];
const NEXT_THEME: Record<string, string> = { auto: "light", light: "dark" };

const sections = computed(() => SECTIONS.filter(({ views: [view] }) => (view === "logs" ? settings.value.logs : settings.value.details || view !== "secrets")));
const notRunning = computed(() => cluster().notRunning().length);
const summary = computed(() => {
  const { ready, nodes, running, wanted } = cluster().totals();
  return `${isStale.value ? "Last known: " : ""}${ready.toLocaleString("en")} of ${plural(nodes, "node")} ready · ${running.toLocaleString("en")} of ${plural(wanted, "task")} running`;
});
const user = computed(() => joined([settings.value.user, settings.value.readOnly && "read-only"]));

watchEffect(() => (document.documentElement.dataset.theme = theme.value));
</script>

<template>
  <header class="top">
    <p class="title">
      <img src="/icon.svg" alt="swarmctl" title="swarmctl" width="22" height="22" /><b>{{ name || "swarmctl" }}</b>
      <span class="health" :class="report.health" role="status"><i aria-hidden="true" />{{ report.label }}</span>
    </p>
    <p class="summary quiet">{{ loaded ? summary : "" }}</p>
    <nav aria-label="Views">
      <a v-for="{ label, views } in sections" :key="label" :href="linkToView(views[0])" :aria-current="views.includes(route.view) ? 'page' : undefined">
        {{ label }}<span v-if="views[0] === 'problems' && notRunning > 0" class="number">{{ notRunning }}</span></a>
    </nav>
    <span v-if="loaded && user" class="badge">{{ user }}</span>
    <button v-if="credentials.token" type="button" @click="logOut()">Log out</button>
    <button type="button" class="icon" :aria-label="`Theme: ${theme}`" :title="`Theme: ${theme}`" @click="theme = NEXT_THEME[theme] ?? 'auto'">
      <svg viewBox="0 0 20 20" width="18" height="18" fill="currentColor" aria-hidden="true">
        <path v-if="theme === 'dark'" d="M9 2a8 8 0 1 0 9 10A7 7 0 0 1 9 2" />
        <circle v-else cx="10" cy="10" r="8" fill="none" stroke="currentColor" stroke-width="2" :stroke-dasharray="theme === 'light' ? '2 4.28' : undefined" />
        <circle v-if="theme === 'light'" cx="10" cy="10" r="4.5" />
        <path v-if="theme === 'auto'" d="M10 2a8 8 0 0 0 0 16" />
      </svg>
    </button>
  </header>
</template>
