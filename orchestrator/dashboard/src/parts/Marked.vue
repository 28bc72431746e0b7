<!-- A text with the hits of a search marked. -->
<script setup lang="ts">
import { splitHits } from "../core/logText";

defineProps<{ text: string; word: string }>();
</script>

<template>
  <template v-for="(part, index) in splitHits(text, word)" :key="index"><mark v-if="index % 2">{{ part }}</mark><template v-else>{{ part }}</template></template>
</template>
