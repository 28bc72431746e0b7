<!-- The frame: navigation, the login, and the view that the URL's fragment names. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { request, type ApiError, type Session } from "./api";
import CatalogueView from "./CatalogueView.vue";
import ErrorNotice from "./ErrorNotice.vue";
import HistoryView from "./HistoryView.vue";
import OrderView from "./OrderView.vue";
import { usePolling } from "./polling";
import SalesView from "./SalesView.vue";
import TraceView from "./TraceView.vue";

const { data: session, error } = usePolling<Session>("/auth/session", 5000);
const isClerk = computed(() => session.value?.user?.roles.includes("clerk") ?? false);

const fragment = ref(location.hash);
addEventListener("hashchange", () => {
  fragment.value = location.hash;
  scrollTo(0, 0);
});
const route = computed(() => {
  const [, view = "", id = ""] = fragment.value.split("/");
  return { view, id: encodeURIComponent(id) };
});
const current = (view: string) => (route.value.view === view ? "page" : undefined);

function logOut(): void {
  request("DELETE", "/auth/session").then(() => location.assign("/"), (failure: ApiError) => (error.value = failure));
}
</script>

<template>
  <header>
    <a class="brand" href="#/"><img src="/icon.svg" alt="" width="26" height="26" />Sample shop</a>
    <nav v-if="session?.user">
      <a href="#/" :aria-current="current('')">Catalogue</a>
      <a href="#/history" :aria-current="current('history')">Orders</a>
      <a v-if="isClerk" href="#/sales" :aria-current="current('sales')">Sales</a>
    </nav>
    <div v-if="session?.user" class="user">
      {{ session.user.subject }}
      <button class="quiet" @click="logOut">Log out</button>
    </div>
    <a v-else-if="session" class="user button" :href="session.login_url">Log in</a>
  </header>
  <main :key="fragment">
    <ErrorNotice :error="error" />
    <p v-if="route.view === 'login-failed'" class="notice" role="alert">The login did not succeed. Please try again.</p>
    <OrderView v-if="route.view === 'order'" :id="route.id" />
    <TraceView v-else-if="route.view === 'trace'" :id="route.id" />
    <HistoryView v-else-if="route.view === 'history'" :before="route.id" :is-clerk="isClerk" />
    <SalesView v-else-if="route.view === 'sales'" />
    <CatalogueView v-else :session="session" />
  </main>
</template>
