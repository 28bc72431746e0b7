<!-- What happened in the cluster. -->
<script setup lang="ts">
import EventList from "../parts/EventList.vue";
</script>

<template>
  <div class="view">
    <h1 class="hidden">Events</h1>
    <EventList label="Events" />
  </div>
</template>
