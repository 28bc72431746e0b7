<!-- Why a request has failed, if one has. -->
<script setup lang="ts">
defineProps<{ error?: Error }>();
</script>

<template>
  <p v-if="error" class="notice" role="alert">{{ error.message }}.</p>
</template>
