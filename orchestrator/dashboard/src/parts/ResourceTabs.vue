<!-- The heading and the tabs of the views under "Resources". -->
<script setup lang="ts">
import { capitalise } from "../core/words";
import { linkToView } from "../state/route";

defineProps<{ kind: string }>();

const KINDS = ["secrets", "configs", "networks", "volumes", "routes"] as const;
</script>

<template>
  <h1 class="hidden">{{ capitalise(kind) }}</h1>
  <nav class="tabs" aria-label="Resources">
    <a v-for="each in KINDS" :key="each" :href="linkToView(each)" :aria-current="each === kind ? 'page' : undefined">{{ capitalise(each) }}</a>
  </nav>
</template>
