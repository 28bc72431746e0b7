<!-- Asks before a change, with its plan if it has one, and reports the outcome. -->
<script setup lang="ts">
import { computed, nextTick, ref, shallowRef, watch } from "vue";
import { changedNothing, isUnsupported, messageOf } from "../core/api";
import type { Plan } from "../core/plan";
import { question } from "../state/questions";
import ChangeList from "./ChangeList.vue";

const NOTICE_MS = 8_000;
const TYPING_PAUSE_MS = 150;

const dialog = ref<HTMLDialogElement | null>(null);
const input = ref("");
const busy = ref(false);
const failure = ref("");
const notice = ref("");
const plan = shallowRef<Plan | null>(null);
const impacts = shallowRef<string[]>([]);
const invalid = computed(() => question.value?.input?.check(input.value) ?? "");
const canConfirm = computed(() => !busy.value && !invalid.value && (!question.value?.plan || Boolean(plan.value?.changes.length)));

watch(question, async (asked) => {
  failure.value = "";
  plan.value = null;
  input.value = asked?.input?.value ?? "";
  await nextTick();
  if (!asked) return dialog.value?.close();
  dialog.value?.showModal();
  try {
    const planned = await asked.plan?.();
    if (question.value === asked) plan.value = planned ?? null;
  } catch (error) {
    if (question.value === asked) failure.value = `Cannot make a plan: ${messageOf(error)}`;
  }
});

watch([question, input], ([asked, value], _, onCleanup) => {
  impacts.value = [];
  const assess = asked?.impact;
  if (!assess || invalid.value) return;
  const timer = setTimeout(async () => {
    const found = await assess(value).catch((error) => (isUnsupported(error) ? [] : [`Cannot tell what this will cost: ${messageOf(error)}`]));
    if (question.value === asked && input.value === value) impacts.value = found;
  }, TYPING_PAUSE_MS);
  onCleanup(() => clearTimeout(timer));
});

watch(notice, (_, __, onCleanup) => {
  const timer = setTimeout(() => (notice.value = ""), NOTICE_MS);
  onCleanup(() => clearTimeout(timer));
});

async function confirm() {
  const [asked, value] = [question.value, input.value];
  if (!asked || !canConfirm.value) return;
  busy.value = true;
  failure.value = "";
  try {
    const warnings = await asked.act(value);
    notice.value = [asked.done(value), ...warnings].join(" ");
    if (question.value === asked) question.value = null;
  } catch (error) {
    const text = `${changedNothing(error) ? "Nothing was changed" : "The change may not have been made; check before you try again"}: ${messageOf(error)}`;
    if (question.value === asked) failure.value = text;
    else notice.value = `${asked.title}. ${text}`;
  }
  busy.value = false;
}

/** The event comes late, so the next question may already be open. */
function closed() {
  if (!dialog.value?.open) question.value = null;
}
</script>

<template>
  <p class="notice" role="status">{{ notice }}</p>
  <dialog ref="dialog" :class="{ wide: question?.plan }" aria-labelledby="question-title" aria-describedby="question-text" @close="closed">
    <form v-if="question" method="dialog" @submit.prevent="confirm">
      <h2 id="question-title">{{ question.title }}</h2>
      <p id="question-text">{{ question.text }}</p>
      <label v-if="question.input" class="field">
        {{ question.input.label }}
        <!-- Not v-model: it would turn the text of a number field into a number. -->
        <input :value="input" :type="question.input.kind" :min="question.input.kind === 'number' ? 0 : undefined" autocomplete="off" spellcheck="false"
          :aria-invalid="invalid !== ''" aria-describedby="question-invalid" @input="input = ($event.target as HTMLInputElement).value" />
        <span id="question-invalid" class="bad-text">{{ invalid }}</span>
      </label>
      <p v-if="question.plan && (plan || !failure)" role="status"><b>{{ plan ? plan.summary : "Planning …" }}</b></p>
      <div v-if="plan" class="plan" role="group" aria-label="Plan" tabindex="0">
        <pre v-for="warning in plan.warnings" :key="warning" class="output wait-text">{{ warning }}</pre>
        <ChangeList :changes="plan.changes" />
      </div>
      <p v-for="impact in impacts" :key="impact" class="wait-text lines" role="alert">{{ impact }}</p>
      <p v-if="failure" class="bad-text lines" role="alert">{{ failure }}</p>
      <div class="buttons">
        <button type="button" @click="question = null">{{ busy ? "Close" : "Cancel" }}</button>
        <button type="submit" class="main" :disabled="!canConfirm">{{ busy ? "One moment …" : question.label }}</button>
      </div>
    </form>
  </dialog>
</template>
