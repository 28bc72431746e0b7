<!-- Names the nodes that did not contribute to an answer. -->
<script setup lang="ts">
import type { Schemas } from "../core/schema";
import { firstFew } from "../core/words";

defineProps<{ what: string; nodes?: Schemas["MissingNode"][] }>();
</script>

<template>
  <p v-if="nodes?.length" class="note wait-text" role="status">{{ what }} are missing from {{ firstFew(nodes.map(({ Name, Error }) => `${Name} (${Error})`), 10) }}.</p>
</template>
