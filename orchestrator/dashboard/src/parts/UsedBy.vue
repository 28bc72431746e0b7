<!-- Links to the services that use a resource. -->
<script setup lang="ts">
import { untrackedCluster } from "../state/cluster";
import { linkTo } from "../state/route";

defineProps<{ services: string[]; none: string }>();

const NAMED = 12;
</script>

<template>
  <ul class="inline">
    <li v-for="id in services.slice(0, NAMED)" :key="id"><a :href="linkTo('service', id, 'spec')">{{ untrackedCluster().serviceName(id) }}</a></li>
    <li v-if="services.length > NAMED" class="quiet">and {{ services.length - NAMED }} more</li>
    <li v-if="services.length === 0" class="quiet">{{ none }}</li>
  </ul>
</template>
