<!-- A labelled search field. -->
<script setup lang="ts">
defineProps<{ label: string }>();
const text = defineModel<string>({ required: true });
</script>

<template>
  <label class="search"><span class="hidden">{{ label }}</span><input v-model="text" type="search" :placeholder="label" autocomplete="off" spellcheck="false" /></label>
</template>
