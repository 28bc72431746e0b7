<!-- Asks before something is done; stays open with the reason when it was refused. -->
<script setup lang="ts">
import { computed, nextTick, ref, watch } from "vue";
import { messageOf } from "../core/stream";
import { notice, question } from "../state";

const dialog = ref<HTMLDialogElement | null>(null);
const input = ref("");
const busy = ref(false);
const failure = ref("");
const wrong = computed(() => question.value?.input?.wrong(input.value) ?? "");

watch(question, async (next) => {
  failure.value = "";
  input.value = next?.input?.value ?? "";
  await nextTick();
  if (next) dialog.value?.showModal();
  else dialog.value?.close();
});

async function act() {
  const asked = question.value;
  if (!asked || wrong.value || busy.value) return;
  busy.value = true;
  failure.value = "";
  try {
    const warnings = await asked.act(input.value);
    notice.value = [`${asked.title}: accepted.`, ...warnings].join(" ");
    question.value = null;
  } catch (error) {
    failure.value = messageOf(error);
  }
  busy.value = false;
}
</script>

<template>
  <dialog ref="dialog" aria-labelledby="question-title" aria-describedby="question-text" @close="question = null">
    <form v-if="question" method="dialog" @submit.prevent="act">
      <h2 id="question-title">{{ question.title }}</h2>
      <p id="question-text">{{ question.text }}</p>
      <label v-if="question.input" class="field">
        {{ question.input.label }}
        <!-- Not v-model: it would make a number of what is typed into a field of numbers. -->
        <input :value="input" @input="input = ($event.target as HTMLInputElement).value" :type="question.input.kind" :min="question.input.kind === 'number' ? 0 : undefined" autocomplete="off" spellcheck="false"
          :aria-invalid="wrong !== ''" aria-describedby="question-wrong" />
        <span id="question-wrong" class="bad-text">{{ wrong && `Give ${wrong}.` }}</span>
      </label>
      <p v-if="failure" class="bad-text" role="alert">Refused, nothing was changed: {{ failure }}</p>
      <div class="buttons">
        <button type="button" @click="question = null">Cancel</button>
        <button type="submit" class="main" :class="{ grave: question.grave }" :disabled="busy || wrong !== ''">
          {{ busy ? "One moment …" : question.label }}
        </button>
      </div>
    </form>
  </dialog>
</template>
