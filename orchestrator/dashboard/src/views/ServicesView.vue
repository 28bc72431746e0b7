<!-- All services, grouped by stack. -->
<script setup lang="ts">
import { computed, ref, shallowRef } from "vue";
import { useRoutes } from "../composables/useRoutes";
import { useUsage } from "../composables/useUsage";
import { imageOfSpec, stackOf, type Service } from "../core/objects";
import { activityOf, byStack, type Stack } from "../core/services";
import { plural } from "../core/words";
import Progress from "../parts/Progress.vue";
import SearchBox from "../parts/SearchBox.vue";
import ServiceRow from "../parts/ServiceRow.vue";
import VirtualRows from "../parts/VirtualRows.vue";
import { cluster } from "../state/cluster";
import { foldedStacks } from "../state/preferences";
import { linkTo, linkToView } from "../state/route";
import { settings } from "../state/settings";

type Row = Stack | Service;

const search = ref("");
const only = ref<"all" | "unsettled">("all");
const word = computed(() => search.value.trim().toLowerCase());
const isFiltered = computed(() => word.value !== "" || only.value !== "all");
const folded = computed(() => foldedStacks.value.split("\n"));

const keyOf = (row: Row) => ("ID" in row ? row.ID : `stack ${row.name}`);
const isOpen = (stack: Stack) => isFiltered.value || !folded.value.includes(keyOf(stack));

function toggle(stack: Stack) {
  foldedStacks.value = (isOpen(stack) ? [...folded.value, keyOf(stack)] : folded.value.filter((key) => key !== keyOf(stack))).join("\n");
}

function matches(service: Service): boolean {
  const tally = cluster().tally(service.ID);
  if (only.value === "unsettled" && tally.running >= tally.wanted && !activityOf(service, tally)) return false;
  return [service.Spec.Name, stackOf(service.Spec), imageOfSpec(service.Spec)].some((text) => text.toLowerCase().includes(word.value));
}

const rows = computed(() => byStack(cluster(), cluster().listServices()).flatMap((stack): Row[] => {
  const services = stack.services.filter(matches);
  return services.length === 0 ? [] : [stack, ...(isOpen(stack) ? services : [])];
}));
const routesOf = useRoutes();
const visible = shallowRef<Row[]>([]);
const { rows: usage } = useUsage(() => ({ services: visible.value.flatMap((row) => ("ID" in row ? [row.ID] : [])) }));
</script>

<template>
  <div class="view">
    <h1 class="hidden">Services</h1>
    <div class="tools">
      <SearchBox v-model="search" label="Filter by stack, service or image" />
      <select v-model="only" aria-label="Services shown"><option value="all">All services</option><option value="unsettled">Failing or changing</option></select>
      <a v-if="!settings.readOnly" class="button end" :href="linkToView('deploy')">Deploy a stack …</a>
    </div>
    <p v-if="rows.length === 0" class="empty">{{ isFiltered ? "Nothing matches the filter." : "There are no services yet." }}</p>
    <div v-else class="columns heads" aria-hidden="true">
      <span>Service</span><span>Running</span><span class="medium">CPU</span><span class="medium">Memory</span><span class="medium">Ports</span>
      <span class="large">Nodes</span><span class="large">Changed</span>
    </div>
    <VirtualRows class="gutter" :items="rows" :height="52" :id="keyOf" label="Services" @visible="visible = $event">
      <template #default="{ item }">
        <ServiceRow v-if="'ID' in item" :service="item" :routes="routesOf(item.ID)" :usage="usage.get(item.ID)" />
        <div v-else class="stack columns">
          <h2>
            <button type="button" class="icon" :aria-expanded="isOpen(item)" :aria-label="item.name ? `Services of ${item.name}` : 'Services without a stack'" :disabled="isFiltered" @click="toggle(item)" />
            <a v-if="item.name" :href="linkTo('stack', item.name)">{{ item.name }}</a><template v-else>No stack</template>
            <small class="quiet">{{ plural(item.services.length, "service") }}</small>
          </h2>
          <Progress :done="item.running" :all="item.wanted" :label="`Running tasks of ${item.name || 'services without a stack'}`" />
        </div>
      </template>
    </VirtualRows>
  </div>
</template>
