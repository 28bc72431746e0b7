<!-- A stack's overview: its services and how many of their tasks are running. -->
<script setup lang="ts">
import { computed } from "vue";
import { useQuery } from "../composables/useQuery";
import { useRoutes } from "../composables/useRoutes";
import type { Schemas } from "../core/schema";
import { byStack } from "../core/services";
import { capitalise, joined, plural } from "../core/words";
import Progress from "../parts/Progress.vue";
import ServiceRow from "../parts/ServiceRow.vue";
import VirtualRows from "../parts/VirtualRows.vue";
import { cluster } from "../state/cluster";

const props = defineProps<{ id: string }>();
const routesOf = useRoutes();
const stack = computed(() => byStack(cluster(), cluster().listServices()).find(({ name }) => name === props.id));
// Older clusters have no operations for deploys, so an error is not shown.
const { data: operations } = useQuery<Schemas["OperationStatus"][]>(() => "operations", { everyMs: 3_000 });
const deploy = computed(() => operations.value?.filter(({ Stack }) => Stack === props.id).pop());
</script>

<template>
  <template v-if="stack">
    <div class="between"><h3>{{ plural(stack.services.length, "service") }}</h3><Progress :done="stack.running" :all="stack.wanted" label="Running tasks" /></div>
    <p v-if="deploy" class="lines" :class="deploy.Phase === 'failed' ? 'bad-text' : 'quiet'">{{ joined([`${capitalise(deploy.Description)}: ${deploy.Phase}`, deploy.Error], ". ") }}</p>
    <VirtualRows :items="stack.services" :height="52" :id="(service) => service.ID" label="Services of the stack">
      <template #default="{ item }"><ServiceRow :service="item" :routes="routesOf(item.ID)" /></template>
    </VirtualRows>
  </template>
  <p v-else class="empty">This stack has no services.</p>
</template>
