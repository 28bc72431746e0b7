<!-- A shell in a task. It starts only on a click, so that following a link runs nothing. -->
<script setup lang="ts">
import { computed, onBeforeUnmount, ref } from "vue";
import { path } from "../core/api";
import { cluster } from "../state/cluster";
import { api } from "../state/settings";

const props = defineProps<{ id: string }>();
const screen = ref<HTMLElement | null>(null);
const command = ref("");
const active = ref(false);
const status = ref("");
const isRunning = computed(() => cluster().tasks.get(props.id)?.Status.State === "running");
let dispose: (() => void) | undefined;

function ended(message: string) {
  active.value = false;
  status.value = message;
}

async function start() {
  active.value = true;
  status.value = "Connecting …";
  const terminal = await import("./terminal").catch(() => null);
  if (!terminal) return ended("The terminal could not be loaded. Reload the page and try again.");
  if (!screen.value) return;
  const url = new URL(api.value.base.replace(/^http/, "ws") + path`tasks/${props.id}/shell`);
  if (command.value.trim()) url.searchParams.set("command", command.value.trim());
  dispose?.();
  dispose = terminal.openShell(screen.value, url, { opened: () => (status.value = "Connected. Shift+Tab leaves the terminal."), ended });
}

onBeforeUnmount(() => dispose?.());
</script>

<template>
  <form class="tools" @submit.prevent="start">
    <input v-model="command" class="search" aria-label="Program" placeholder="bash, or else sh" :disabled="active" autocapitalize="off" spellcheck="false" />
    <button type="submit" class="main" :disabled="active || !isRunning">Start shell</button>
  </form>
  <p class="quiet" role="status">{{ status || (isRunning ? "The shell runs in the task's container and is disconnected when you leave this tab." : "A shell needs a running task.") }}</p>
  <div class="shell"><div ref="screen" /></div>
</template>
