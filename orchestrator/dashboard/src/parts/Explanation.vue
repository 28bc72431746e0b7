<!-- The managers' explanation of an object, requested again whenever `version` changes. -->
<script setup lang="ts">
import { useQuery } from "../composables/useQuery";
import { path } from "../core/api";
import type { Kind } from "../core/objects";
import type { Schemas } from "../core/schema";
import LoadError from "./LoadError.vue";
import WithCommands from "./WithCommands.vue";

const props = defineProps<{ kind: Kind; id: string; version: unknown }>();
const { data, error } = useQuery<Schemas["Explanation"]>(() => path`explain/${props.kind}/${props.id}`, {
  refreshOn: () => JSON.stringify(props.version),
  // Sentences contain durations.
  everyMs: 15_000,
});
</script>

<template>
  <ul class="sentences" aria-label="Status"><li v-for="sentence in data?.Sentences" :key="sentence"><WithCommands :text="sentence" /></li></ul>
  <LoadError what="the explanation" :error="error" />
</template>
