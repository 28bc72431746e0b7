<!-- The object that is open beside the view, with its tabs. Escape closes it. -->
<script setup lang="ts">
import { computed, onBeforeUnmount, onMounted, ref, watch } from "vue";
import { useRoutes } from "../composables/useRoutes";
import type { PanelKind } from "../core/route";
import { capitalise } from "../core/words";
import EventList from "../parts/EventList.vue";
import { cluster } from "../state/cluster";
import { question } from "../state/questions";
import { close, linkTo, route } from "../state/route";
import { mayDeploy, settings } from "../state/settings";
import FileTab from "./FileTab.vue";
import LoadTab from "./LoadTab.vue";
import LogTab from "./LogTab.vue";
import NodePanel from "./NodePanel.vue";
import ServiceHistory from "./ServiceHistory.vue";
import ServicePanel from "./ServicePanel.vue";
import ShellTab from "./ShellTab.vue";
import SpecTab from "./SpecTab.vue";
import StackHistory from "./StackHistory.vue";
import StackPanel from "./StackPanel.vue";
import TaskPanel from "./TaskPanel.vue";
import TrafficTab from "./TrafficTab.vue";

const props = defineProps<{ kind: PanelKind; id: string }>();

const OVERVIEWS = { node: NodePanel, task: TaskPanel, stack: StackPanel };
const TABS = {
  node: ["load", "events"],
  service: ["logs", "load", "traffic", "spec", "history", "events"],
  task: ["logs", "load", "shell"],
  stack: ["logs", "file", "history", "events"],
};

const title = ref<HTMLElement | null>(null);
const opener = document.activeElement as HTMLElement | null;

const routesOf = useRoutes(() => props.kind === "service");
const tabs = computed(() => {
  const { logs, details = false, readOnly } = settings.value;
  const traffic = details && (route.tab === "traffic" || routesOf(props.id).length > 0);
  const allowed: Record<string, boolean> = { logs, spec: details, history: details, shell: !readOnly, file: details && mayDeploy(props.id), traffic };
  return ["", ...TABS[props.kind].filter((name) => allowed[name] ?? true)];
});
const tab = computed(() => (tabs.value.includes(route.tab) ? route.tab : ""));
const name = computed(() => {
  if (props.kind === "node") return cluster().nodeName(props.id);
  if (props.kind === "service") return cluster().serviceName(props.id);
  const task = props.kind === "task" && cluster().tasks.get(props.id);
  return task ? cluster().taskName(task) : props.id;
});

function onKey(event: KeyboardEvent) {
  // In a terminal or a text field, Escape has a meaning of its own.
  if (event.key === "Escape" && !question.value && !(event.target as Element).matches("textarea, input[type=search]")) close();
}

watch([title, () => props.id], () => title.value?.focus({ preventScroll: true }), { flush: "post" });
onMounted(() => addEventListener("keydown", onKey));
onBeforeUnmount(() => {
  removeEventListener("keydown", onKey);
  if (opener?.isConnected) opener.focus({ preventScroll: true });
});
</script>

<template>
  <aside class="panel" :class="{ wide: ['logs', 'shell', 'file'].includes(tab) }" aria-labelledby="panel-title">
    <header>
      <h2 id="panel-title" ref="title" tabindex="-1">{{ name }}</h2><span class="badge">{{ kind }}</span>
      <button type="button" class="icon end" aria-label="Close" @click="close">✕</button>
    </header>
    <nav class="tabs" aria-label="Details">
      <a v-for="each in tabs" :key="each" :href="linkTo(kind, id, each)" :aria-current="each === tab ? 'page' : undefined">{{ capitalise(each || "overview") }}</a>
    </nav>
    <div :key="`${kind}/${id}/${tab}`" class="tab" tabindex="0" role="group" :aria-label="capitalise(tab || 'overview')">
      <LogTab v-if="tab === 'logs' && kind !== 'node'" :kind="kind" :id="id" :name="name" />
      <LoadTab v-else-if="tab === 'load' && kind !== 'stack'" :kind="kind" :id="id" />
      <TrafficTab v-else-if="tab === 'traffic'" :id="id" />
      <FileTab v-else-if="tab === 'file'" :id="id" />
      <SpecTab v-else-if="tab === 'spec'" :id="id" />
      <ShellTab v-else-if="tab === 'shell'" :id="id" />
      <component :is="kind === 'stack' ? StackHistory : ServiceHistory" v-else-if="tab === 'history'" :id="id" />
      <EventList v-else-if="tab === 'events'" :label="`Events of ${name}`" :scope="{ [kind]: name }" />
      <ServicePanel v-else-if="kind === 'service'" :id="id" :routes="routesOf(id)" />
      <component :is="OVERVIEWS[kind]" v-else :id="id" />
    </div>
  </aside>
</template>
