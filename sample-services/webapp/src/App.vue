<!-- The shop: customers, products and invoices, each from a service of its own. -->
<script setup lang="ts">
import { computed, onMounted, ref } from "vue";
import ShelfCard from "./ShelfCard.vue";
import { customers, invoices, products, type Shelf } from "./shelf";

const REFRESH_MS = 2_000;

const live = ref(true);
const page = ref("");
const now = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

const choices = (shelf: { documents: { id: string; name: string }[] | null }) => shelf.documents ?? [];
const names = computed(() => new Map([...choices(customers), ...choices(products)].map(({ id, name }) => [id, name])));
const nameOf = (kind: string, id: string) => names.value.get(id) ?? `${kind} ${id.slice(0, 8)}`;

const all: Pick<Shelf<never>, "load">[] = [customers, products, invoices];

async function loop() {
  if (live.value && !document.hidden) await Promise.all(all.map((shelf) => shelf.load()));
  setTimeout(loop, REFRESH_MS);
}

onMounted(async () => {
  void loop();
  // Which instance of this page's own service, and which gateway, is at work.
  const answer = await fetch("/icon.svg", { method: "HEAD", cache: "no-store" }).catch(() => null);
  const [from, gateway] = ["x-instance", "x-gateway"].map((name) => answer?.headers.get(name));
  if (from) page.value = `This page came from ${from}${gateway ? ` through gateway ${gateway}` : ""}.`;
});
</script>

<template>
  <header class="top">
    <div class="bar">
      <h1><img src="/icon.svg" alt="" width="28" height="28" />Swarm demo</h1>
      <nav aria-label="Sections"><a href="#customers">Customers</a><a href="#products">Products</a><a href="#invoices">Invoices</a></nav>
      <label class="live" title="Refresh every 2 seconds"><input v-model="live" type="checkbox" /> Live</label>
    </div>
  </header>
  <main>
    <ShelfCard id="customers" title="Customers" one="customer" button="Add customer" :shelf="customers"
      :fields="[{ name: 'name', label: 'Name', most: 200 }, { name: 'address', label: 'Address', most: 500 }]">
      <template #default="{ document: customer }">
        <div class="name">{{ customer.name }}</div>
        <div class="line">{{ customer.address }}</div>
        <div v-if="customer.greeting" class="greeting">{{ customer.greeting }}</div>
      </template>
    </ShelfCard>
    <ShelfCard id="products" title="Products" one="product" button="Add product" :shelf="products" :fields="[{ name: 'name', label: 'Name', most: 200 }]">
      <template #default="{ document: product }"><div class="name">{{ product.name }}</div></template>
    </ShelfCard>
    <ShelfCard id="invoices" title="Invoices" one="invoice" button="Issue invoice" :shelf="invoices"
      :fields="[
        { name: 'customerId', label: 'Customer', choices: choices(customers) },
        { name: 'productId', label: 'Product', choices: choices(products) },
        { name: 'quantity', label: 'Quantity', number: true, narrow: true },
      ]">
      <template #default="{ document: invoice }">
        <div class="name">{{ invoice.quantity }} × {{ nameOf("product", invoice.productId) }}</div>
        <div class="line">for {{ nameOf("customer", invoice.customerId) }}, {{ now.format(new Date(invoice.issuedAt)) }}</div>
      </template>
    </ShelfCard>
  </main>
  <footer class="about">
    <p>Each square is one answer; its colour shows which instance gave it. Scale or update a service and watch the colours change. {{ page }}</p>
  </footer>
</template>
