<!-- A service in a list: tasks, load, ports, nodes, last change, and what it is doing. -->
<script setup lang="ts">
import { computed } from "vue";
import { automationOf } from "../core/automation";
import { imageOfSpec, type Service } from "../core/objects";
import type { HttpRoute } from "../core/resources";
import { activityOf, modeName, shortName } from "../core/services";
import type { UsageRow } from "../core/usage";
import { joined, plural, since } from "../core/words";
import { cluster, colours, now, untrackedCluster } from "../state/cluster";
import { report } from "../state/health";
import { linkTo } from "../state/route";
import DomainLinks from "./DomainLinks.vue";
import Meter from "./Meter.vue";
import PortLinks from "./PortLinks.vue";
import Progress from "./Progress.vue";

const props = defineProps<{ service: Service; routes: HttpRoute[]; usage?: UsageRow }>();
const tally = computed(() => cluster().tally(props.service.ID));
const activity = computed(() => activityOf(props.service, tally.value));
const incident = computed(() => report.value.problems.find(({ ID, Since }) => Since && ID === props.service.ID));
const nodes = computed(() => {
  const ids = tally.value.nodes;
  return ids.size > 3 ? plural(ids.size, "node") : [...ids].map((id) => untrackedCluster().nodeName(id)).sort().join(", ");
});
</script>

<template>
  <div class="service columns" :style="{ '--colour': colours.of(service.Spec.Name) }">
    <a class="name" :href="linkTo('service', service.ID)" :aria-label="service.Spec.Name">{{ shortName(service) }}</a>
    <span v-if="tally.wanted === 0" class="quiet">{{ service.Automation?.Schedule ? "Scheduled" : tally.completed > 0 && service.Spec.Mode.Replicated?.Replicas !== 0 ? "Completed" : "No tasks" }}</span>
    <Progress v-else :done="tally.running" :all="tally.wanted" :label="`Running tasks of ${service.Spec.Name}`" />
    <span class="medium"><Meter v-if="usage" :row="usage" resource="CPU" show="amount" /></span>
    <span class="medium"><Meter v-if="usage" :row="usage" resource="Memory" show="amount" /></span>
    <PortLinks class="medium" :service="service" short />
    <span class="large quiet" :title="nodes">{{ nodes }}</span>
    <span class="large quiet">{{ since(service.UpdatedAt ?? service.CreatedAt, now) }} ago</span>
    <span v-if="activity" class="below" :class="`${activity.tone}-text`">{{ activity.text }} <DomainLinks :routes="routes" /></span>
    <span v-else-if="incident" class="below" :class="incident.Severity === 'critical' ? 'bad-text' : 'wait-text'" :title="incident.Summary">{{ incident.Summary }}</span>
    <span v-else class="below quiet"><DomainLinks :routes="routes" />{{ joined([imageOfSpec(service.Spec), !service.Spec.Mode.Replicated && modeName(service.Spec.Mode), automationOf(service)]) }}</span>
  </div>
</template>
