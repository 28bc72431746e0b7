<!-- The frame of the page: health on top, the view, the panel beside it, and progress below. -->
<script setup lang="ts">
import { useHealth } from "./composables/useHealth";
import { duration, withFullStop } from "./core/words";
import SidePanel from "./panels/SidePanel.vue";
import LoadError from "./parts/LoadError.vue";
import ProblemList from "./parts/ProblemList.vue";
import QuestionDialog from "./parts/QuestionDialog.vue";
import RolloutBar from "./parts/RolloutBar.vue";
import TopBar from "./parts/TopBar.vue";
import { disconnected, lastHeard, loaded, now } from "./state/cluster";
import { isStale, report } from "./state/health";
import { route } from "./state/route";
import { settings } from "./state/settings";
import DeployView from "./views/DeployView.vue";
import EventsView from "./views/EventsView.vue";
import LogsView from "./views/LogsView.vue";
import NodesView from "./views/NodesView.vue";
import ProblemsView from "./views/ProblemsView.vue";
import ResourcesView from "./views/ResourcesView.vue";
import ServicesView from "./views/ServicesView.vue";
import VolumesView from "./views/VolumesView.vue";

const { name, error } = useHealth();
</script>

<template>
  <a class="skip" href="#content" @click.prevent="($refs.content as HTMLElement).focus()">Skip to content</a>
  <TopBar :name="name" :report="report" />
  <p v-if="disconnected !== null" class="banner" role="alert">
    Not live: {{ withFullStop(disconnected) }}
    <template v-if="loaded">The last update was {{ duration(Math.max(0, now - lastHeard) / 1000) }} ago.</template> Reconnecting …
  </p>
  <LoadError v-else-if="report.health === 'unknown'" class="banner" what="the cluster's health" :error="error" />
  <ProblemList :report="report" />
  <div class="body" :class="{ stale: isStale }">
    <main id="content" ref="content" tabindex="-1">
      <h1 v-if="!loaded" class="view empty">{{ report.isLeaderless ? "Nodes and tasks appear when the cluster has a leader again." : "Connecting to the cluster …" }}</h1>
      <KeepAlive v-else include="DeployView">
        <NodesView v-if="route.view === 'nodes'" />
        <ServicesView v-else-if="route.view === 'services'" />
        <ProblemsView v-else-if="route.view === 'problems'" />
        <EventsView v-else-if="route.view === 'events'" />
        <LogsView v-else-if="route.view === 'logs' && settings.logs" />
        <DeployView v-else-if="route.view === 'deploy' && !settings.readOnly" />
        <VolumesView v-else-if="route.view === 'volumes' && settings.details" />
        <ResourcesView v-else-if="route.view !== 'volumes' && route.view !== 'deploy' && route.view !== 'logs' && settings.details" :key="route.view" :kind="route.view" />
        <h1 v-else class="view empty">This view is not available on a read-only page.</h1>
      </KeepAlive>
    </main>
    <SidePanel v-if="route.kind && loaded" :kind="route.kind" :id="route.id" />
  </div>
  <RolloutBar />
  <QuestionDialog />
</template>
