<!-- Requests, errors and latency of a service's HTTP routes. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { useQuery } from "../composables/useQuery";
import { path } from "../core/api";
import type { Schemas } from "../core/schema";
import { trafficCharts } from "../core/traffic";
import { SECONDS } from "../core/usage";
import { plural } from "../core/words";
import LoadChart from "../parts/LoadChart.vue";
import LoadError from "../parts/LoadError.vue";
import MissingNodes from "../parts/MissingNodes.vue";

const props = defineProps<{ id: string }>();

const range = ref<keyof typeof SECONDS>("hour");
const { data, error } = useQuery<Schemas["TrafficHistory"]>(() => path`services/${props.id}/traffic?range=${range.value}`, { everyMs: 15_000 });
const charts = computed(() => data.value && trafficCharts(data.value, SECONDS[range.value], Date.now() / 1000));
</script>

<template>
  <div class="between">
    <h3>{{ charts ? `${plural(charts.requests, "request")}, ${plural(charts.errors, "error")}` : "Requests" }}</h3>
    <select v-model="range" aria-label="Period"><option value="hour">Last hour</option><option value="day">Last 24 hours</option></select>
  </div>
  <LoadError what="request figures" :error="error" />
  <MissingNodes what="Figures" :nodes="data?.Missing" />
  <template v-if="charts?.rates.length && charts.latency.length">
    <LoadChart :span="charts.span" :points="charts.rates" title="Requests" :series="[{ metric: 'Requests' }]" />
    <LoadChart :span="charts.span" :points="charts.rates" title="Errors" :series="[{ metric: 'Errors' }]" />
    <LoadChart :span="charts.span" :points="charts.latency" title="Latency" :series="[{ metric: 'MedianMs', label: 'median' }, { metric: 'P95Ms', label: 'p95' }]" />
    <p class="quiet">Errors are failed attempts, server errors, and requests while the service had no task.</p>
  </template>
  <p v-else-if="!error" class="empty">{{ data ? "No request came through its routes in this period." : "Loading …" }}</p>
</template>
