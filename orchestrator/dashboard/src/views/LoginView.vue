<!-- Shown in place of the page until the cluster accepts the user. -->
<script setup lang="ts">
import { ref } from "vue";
import { isUnsupported, messageOf } from "../core/api";
import { capitalise, withFullStop } from "../core/words";
import WithCommands from "../parts/WithCommands.vue";
import { loginError, loginProviders, logInWith, logInWithToken } from "../state/session";

const providers = ref<string[]>([]);
const token = ref("");

function report(error: unknown): void {
  if (!isUnsupported(error)) loginError.value = messageOf(error);
}

loginProviders().then((names) => (providers.value = names), report);
</script>

<template>
  <main class="login">
    <h1><img src="/icon.svg" alt="" width="28" height="28" /> Log in to swarmctl</h1>
    <p v-if="loginError" class="bad-text" role="alert"><WithCommands :text="withFullStop(capitalise(loginError))" /></p>
    <button v-for="name in providers" :key="name" type="button" class="main" @click="logInWith(name).catch(report)">Log in with {{ name }}</button>
    <form @submit.prevent="logInWithToken(token)">
      <label class="field">
        {{ providers.length > 0 ? "Or use a token" : "Token" }}
        <input v-model="token" type="password" required pattern="[ -~]+" autocomplete="current-password" />
      </label>
      <button type="submit" :class="{ main: providers.length === 0 }">Log in</button>
      <p class="quiet">An admin creates tokens with <code>swarmctl token create</code>.</p>
    </form>
  </main>
</template>
