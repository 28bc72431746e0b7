<!-- Says why something could not be loaded; shows nothing without an error. -->
<script setup lang="ts">
import { isUnsupported, messageOf } from "../core/api";
import { withFullStop } from "../core/words";

defineProps<{ what: string; error: unknown }>();
</script>

<template>
  <p v-if="isUnsupported(error)" class="note quiet" role="status">You will see {{ what }} here once the managers are upgraded.</p>
  <p v-else-if="error" class="note wait-text" role="status">Cannot load {{ what }}: {{ withFullStop(messageOf(error)) }}</p>
</template>
