<!-- The read model of sales, for clerks. -->
<script setup lang="ts">
import type { Sale } from "./api";
import ErrorNotice from "./ErrorNotice.vue";
import { money } from "./format";
import { usePolling } from "./polling";

const { data: sales, error } = usePolling<Sale[]>("/api/v1/sales", 1500);
</script>

<template>
  <h1>Sales</h1>
  <ErrorNotice :error="error" />
  <ul v-if="sales" class="card rows">
    <li v-for="sale in sales" :key="sale.sku">
      <span class="grow">{{ sale.units }} × {{ sale.sku }}</span>{{ money(sale.revenue_cents) }}
    </li>
    <li><b class="grow">Total</b><b>{{ money(sales.reduce((sum, sale) => sum + sale.revenue_cents, 0)) }}</b></li>
  </ul>
</template>
