<!-- The read model of orders, newest first. -->
<script setup lang="ts">
import type { History } from "./api";
import ErrorNotice from "./ErrorNotice.vue";
import { items, money } from "./format";
import { usePolling } from "./polling";

const props = defineProps<{ before: string; isClerk: boolean }>();
const { data, error } = usePolling<History>(`/api/v1/orders${props.before && `?before=${props.before}`}`, 1500);
</script>

<template>
  <h1>{{ isClerk ? "All orders" : "Your orders" }}</h1>
  <ErrorNotice :error="error" />
  <ul v-if="data" class="card rows">
    <li v-for="order in data.orders" :key="order.id">
      <div class="grow">
        <a :href="`#/order/${order.id}`">{{ items(order.lines) }}</a>
        <small>
          {{ new Date(order.placed_at).toLocaleString() }}
          <template v-if="isClerk"> · {{ order.customer }}</template>
          <template v-if="order.total_cents"> · {{ money(order.total_cents) }}</template>
        </small>
      </div>
      <span class="badge" :class="order.status">{{ order.status }}</span>
    </li>
    <li v-if="!data.orders.length" class="soft">No orders yet.</li>
    <li v-if="data.more"><a :href="`#/history/${data.orders.at(-1)?.id}`">Older orders</a></li>
  </ul>
</template>
