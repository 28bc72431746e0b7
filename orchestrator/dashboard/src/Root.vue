<!-- The login or the page. -->
<script setup lang="ts">
import App from "./App.vue";
import { needsLogin } from "./state/session";
import LoginView from "./views/LoginView.vue";
</script>

<template>
  <LoginView v-if="needsLogin" />
  <App v-else />
</template>
