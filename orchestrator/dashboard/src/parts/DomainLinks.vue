<!-- The domains of routes, as links. -->
<script setup lang="ts">
import { domainLinks } from "../core/domains";
import type { HttpRoute } from "../core/resources";

defineProps<{ routes: HttpRoute[] }>();
</script>

<template>
  <span class="ports"><a v-for="{ text, url } in domainLinks(routes)" :key="url" :href="url" :title="url" target="_blank" rel="noopener noreferrer">{{ text }}</a></span>
</template>
