<!-- A service's published ports, as links where a browser can open them. -->
<script setup lang="ts">
import type { Service } from "../core/objects";
import { portLinks } from "../core/ports";
import { cluster } from "../state/cluster";

defineProps<{ service: Service; short?: boolean }>();
</script>

<template>
  <span class="ports">
    <template v-for="{ published, text, url } in portLinks(cluster(), service)" :key="text">
      <a v-if="url" :href="url" :title="url" target="_blank" rel="noopener noreferrer">{{ short ? `:${published}` : text }}</a>
      <span v-else :title="text">{{ short ? `:${published}` : text }}</span>
    </template>
  </span>
</template>
