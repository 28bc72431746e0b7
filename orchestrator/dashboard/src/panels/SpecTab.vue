<!-- Everything that a service consists of. -->
<script setup lang="ts">
import { computed } from "vue";
import { useQuery } from "../composables/useQuery";
import { path } from "../core/api";
import type { FullService, Network } from "../core/resources";
import { describeSpec } from "../core/spec";
import LoadError from "../parts/LoadError.vue";
import { cluster } from "../state/cluster";

const props = defineProps<{ id: string }>();
const refreshOn = () => cluster().services.get(props.id);
const { data: service, error } = useQuery<FullService>(() => path`services/${props.id}`, { refreshOn });
const { data: networks } = useQuery<Network[]>(() => "networks", { refreshOn });
const entries = computed(() => service.value && describeSpec(service.value.Spec, new Map(networks.value?.map(({ Id, Name }) => [Id, Name]))));
</script>

<template>
  <LoadError what="the spec" :error="error" />
  <dl v-if="entries" class="facts spec">
    <template v-for="{ label, lines, isCode } in entries" :key="label">
      <dt>{{ label }}</dt><dd :class="{ code: isCode }"><p v-for="(line, index) in lines" :key="index">{{ line }}</p></dd>
    </template>
  </dl>
  <p v-else-if="!error" class="empty">Loading …</p>
</template>
