<!-- The products and the basket. -->
<script setup lang="ts">
import { computed, reactive, ref, watch } from "vue";
import { newOrderId, request, type Basket, type Card, type Product, type Session } from "./api";
import ErrorNotice from "./ErrorNotice.vue";
import { money } from "./format";
import { usePolling } from "./polling";

defineProps<{ session?: Session }>();

const CARDS: Record<Card, string> = { approved: "Is approved", declined: "Is declined", no_answer: "Is charged, but never answers" };
const MAX_QUANTITY = 99;

const { data, error } = usePolling<{ products: Product[] }>("/api/v2/products", 3000);
const quantities = reactive<Record<string, number>>({});
const card = ref<Card>("approved");
const address = ref("");
const sending = ref(false);
const refusal = ref<Error>();

const products = computed(() => (data.value?.products ?? []).map((product) => ({ ...product, quantity: quantities[product.sku] ?? 0 })));
const chosen = computed(() => products.value.filter((product) => product.quantity > 0));
const total = computed(() => chosen.value.reduce((sum, product) => sum + product.quantity * product.price.cents, 0));

// The same basket keeps its id, so a second try after a lost response cannot order twice.
let id = newOrderId();
watch([quantities, card, address], () => (id = newOrderId()));

async function placeOrder(): Promise<void> {
  const basket: Basket = { lines: chosen.value.map(({ sku, quantity }) => ({ sku, quantity })), card: card.value, address: address.value };
  sending.value = true;
  try {
    const order = await request<{ id: string }>("PUT", `/api/v1/orders/${id}`, basket);
    location.hash = `#/order/${order.id}`;
  } catch (failure) {
    refusal.value = failure as Error;
  } finally {
    sending.value = false;
  }
}
</script>

<template>
  <h1>Catalogue</h1>
  <ErrorNotice :error="error" />
  <div class="columns">
    <ul class="card rows">
      <li v-for="{ sku, name, price, available, quantity } in products" :key="sku">
        <div class="grow">
          <b>{{ name }}</b>
          <small>{{ money(price.cents, price.currency) }} · {{ available.toLocaleString("en") }} in stock</small>
        </div>
        <div v-if="session?.user" class="stepper">
          <button class="quiet" :aria-label="`Remove ${name}`" :disabled="!quantity" @click="quantities[sku] = quantity - 1">−</button>
          <output>{{ quantity }}</output>
          <button class="quiet" :aria-label="`Add ${name}`" :disabled="quantity >= MAX_QUANTITY" @click="quantities[sku] = quantity + 1">+</button>
        </div>
      </li>
    </ul>
    <form v-if="session?.user" class="card stack" @submit.prevent="placeOrder">
      <h2>Basket</h2>
      <p v-if="!chosen.length" class="soft">Add a product with +.</p>
      <p v-for="line in chosen" :key="line.sku" class="split">
        <span>{{ line.quantity }} × {{ line.name }}</span>{{ money(line.quantity * line.price.cents) }}
      </p>
      <b class="split"><span>Total</span>{{ money(total) }}</b>
      <fieldset>
        <legend>Test card</legend>
        <label v-for="(label, value) in CARDS" :key="value"><input v-model="card" type="radio" name="card" :value="value" />{{ label }}</label>
      </fieldset>
      <label>
        Billing address
        <input v-model="address" type="text" maxlength="200" autocomplete="street-address" />
        <small>Without one, an order over €250 is paid, refused an invoice, and refunded.</small>
      </label>
      <ErrorNotice :error="refusal" />
      <button :disabled="sending || !chosen.length">Place order</button>
    </form>
    <div v-else-if="session" class="card stack">
      <h2>Try an order</h2>
      <p class="soft">Watch it pass through stock, payment and invoice, or be undone. <code>make demo-full</code> has printed the logins.</p>
      <a class="button" :href="session.login_url">Log in to order</a>
    </div>
  </div>
</template>
