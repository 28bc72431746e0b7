<!-- A text from the managers, with the commands in backticks set as code. -->
<script setup lang="ts">
import { splitCommands } from "../core/health";

defineProps<{ text: string }>();
</script>

<template>
  <template v-for="(part, index) in splitCommands(text)" :key="index"><code v-if="part.isCommand">{{ part.text }}</code><template v-else>{{ part.text }}</template></template>
</template>
