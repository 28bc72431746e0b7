<!-- One order: its events, as they happen. -->
<script setup lang="ts">
import type { Order } from "./api";
import ErrorNotice from "./ErrorNotice.vue";
import { clock, describe } from "./format";
import { usePolling } from "./polling";

const props = defineProps<{ id: string }>();
const hasEnded = ({ status }: Order) => status === "completed" || status === "cancelled";
const { data: order, error } = usePolling(`/api/v1/orders/${props.id}`, 250, hasEnded);
</script>

<template>
  <h1>Order {{ id.slice(0, 8) }} <span v-if="order" class="badge" :class="order.status" role="status">{{ order.status }}</span></h1>
  <ErrorNotice :error="error" />
  <div v-if="order" class="columns">
    <ol class="card rows steps" aria-live="polite">
      <li v-for="(event, index) in order.events" :key="index" :class="event.type">
        <div class="grow">
          <b>{{ describe(event).title }}</b>
          <small>{{ describe(event).detail }}</small>
        </div>
        <small>{{ clock(event.at) }}</small>
      </li>
      <li v-if="!hasEnded(order)" class="waiting soft">Waiting for the next step…</li>
    </ol>
    <div class="card stack">
      <h2>Follow this order</h2>
      <p><small>Customer</small>{{ order.customer }}</p>
      <p><small>Order</small><code>{{ order.id }}</code></p>
      <p><small>Trace</small><code>{{ order.trace_id }}</code></p>
      <a class="button" :href="`#/trace/${order.trace_id}`">Trace and logs</a>
    </div>
  </div>
</template>
