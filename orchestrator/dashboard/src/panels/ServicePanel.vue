<!-- A service's overview: its tasks, its rollout, its last failure, and the actions on it. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { rolloutActions } from "../core/canary";
import { domainLinks } from "../core/domains";
import { hasEnded, imageOfSpec, isFailing, isWanted, stackOf } from "../core/objects";
import type { HttpRoute } from "../core/resources";
import { modeName, rolloutOf, updateState } from "../core/services";
import { clock, plural } from "../core/words";
import DomainLinks from "../parts/DomainLinks.vue";
import Explanation from "../parts/Explanation.vue";
import LastFailure from "../parts/LastFailure.vue";
import PortLinks from "../parts/PortLinks.vue";
import Progress from "../parts/Progress.vue";
import TaskRow from "../parts/TaskRow.vue";
import VirtualRows from "../parts/VirtualRows.vue";
import { cluster, now } from "../state/cluster";
import { askImage, askRebalance, askRestart, askRollBack, askRollout, askScale, ROLLOUT_ACTIONS } from "../state/questions";
import { linkTo } from "../state/route";
import { isAdmin, mayDeploy } from "../state/settings";

const props = defineProps<{ id: string; routes: HttpRoute[] }>();
const showEnded = ref(false);
const service = computed(() => cluster().services.get(props.id));
const tally = computed(() => cluster().tally(props.id));
const rollout = computed(() => service.value && rolloutOf(service.value, tally.value));
const tasks = computed(() => cluster().sorted([...cluster().tasksOf(props.id).values()].filter((task) => showEnded.value || isWanted(task) || !hasEnded(task))));
const failing = computed(() => tasks.value.find((task) => isWanted(task) && isFailing(task)));
</script>

<template>
  <template v-if="service">
    <dl class="facts">
      <dt>Running</dt><dd><Progress :done="tally.running" :all="tally.wanted" label="Running tasks" /> {{ modeName(service.Spec.Mode) }}</dd>
      <template v-if="rollout"><dt>Progress</dt><dd class="accent-text">{{ rollout.text }}</dd></template>
      <template v-else-if="service.UpdateStatus">
        <dt>Last update</dt><dd>{{ updateState(service) }} <span class="quiet">(started {{ clock(service.UpdateStatus.StartedAt ?? "", now) }})</span></dd>
      </template>
      <dt>Image</dt><dd class="code">{{ imageOfSpec(service.Spec) }}</dd>
      <template v-if="domainLinks(routes).length > 0"><dt>Domains</dt><dd><DomainLinks :routes="routes" /></dd></template>
      <template v-if="service.Endpoint?.Ports?.length"><dt>Ports</dt><dd><PortLinks :service="service" /></dd></template>
      <template v-if="stackOf(service.Spec)"><dt>Stack</dt><dd><a :href="linkTo('stack', stackOf(service.Spec))">{{ stackOf(service.Spec) }}</a></dd></template>
    </dl>
    <div v-if="mayDeploy(stackOf(service.Spec)) && rolloutActions(service).length > 0" class="buttons" role="group" aria-label="Update in progress">
      <button v-for="action in rolloutActions(service)" :key="action" type="button" @click="askRollout(service, action)">{{ ROLLOUT_ACTIONS[action].label }} …</button>
    </div>
    <div v-if="mayDeploy(stackOf(service.Spec))" class="buttons">
      <button v-if="service.Spec.Mode.Replicated" type="button" @click="askScale(service)">Scale …</button>
      <button type="button" @click="askImage(service)">Update …</button>
      <button type="button" @click="askRestart(service)">{{ service.Automation?.Schedule ? "Run now" : "Restart" }} …</button>
      <button v-if="isAdmin && service.Spec.Mode.Replicated" type="button" @click="askRebalance(service)">Rebalance …</button>
      <button v-if="service.PreviousSpec" type="button" @click="askRollBack(service)">Roll back …</button>
    </div>
    <LastFailure v-if="failing" :task="failing" />
    <Explanation kind="service" :id="id" :version="[tally, service.UpdateStatus, service.UpdatedAt]" />
    <div class="between"><h3>{{ plural(tasks.length, "task") }}</h3><label><input v-model="showEnded" type="checkbox" /> Show ended tasks</label></div>
    <VirtualRows :items="tasks" :height="52" :id="(task) => task.ID" label="Tasks of the service"><template #default="{ item }"><TaskRow :task="item" /></template></VirtualRows>
  </template>
  <p v-else class="empty">This service no longer exists.</p>
</template>
