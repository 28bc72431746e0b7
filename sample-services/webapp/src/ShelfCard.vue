<!-- One kind of document: a form for new ones, the list, and who answered. -->
<script setup lang="ts" generic="T extends { id: string }">
import { computed, ref } from "vue";
import { Failure } from "./api";
import { colourOf } from "./colour";
import { inWords, type Shelf } from "./shelf";

export interface Field {
  name: string;
  label: string;
  /** Absent: a text. */
  choices?: { id: string; name: string }[];
  number?: boolean;
  most?: number;
  narrow?: boolean;
}

const props = defineProps<{ id: string; title: string; one: string; button: string; shelf: Shelf<T>; fields: Field[] }>();

const empty = () => Object.fromEntries(props.fields.map((field) => [field.name, field.number ? "1" : ""]));
const values = ref<Record<string, string>>(empty());
const wrong = ref<Record<string, string>>({});
const notice = ref("");
const isBad = ref(false);
const busy = ref(false);
const form = ref<HTMLFormElement | null>(null);
let fading: ReturnType<typeof setTimeout> | undefined;

const failure = computed(() => (props.shelf.failure ? `${props.title} are unavailable. Retrying …` : ""));
const last = computed(() => props.shelf.last);

/** What is chosen, or the first there is. */
const chosen = (field: Field): string => {
  const value = values.value[field.name] ?? "";
  if (!field.choices) return value;
  return field.choices.some(({ id }) => id === value) ? value : (field.choices[0]?.id ?? "");
};

function tell(text: string, bad: boolean) {
  notice.value = text;
  isBad.value = bad;
  clearTimeout(fading);
  if (text && !bad) fading = setTimeout(() => (notice.value = ""), 4_000);
}

async function save() {
  if (busy.value) return;
  busy.value = true;
  wrong.value = {};
  tell("", false);
  const body = Object.fromEntries(props.fields.map((field) => {
    const text = chosen(field);
    return [field.name, field.number ? (text === "" ? null : Number(text)) : text];
  }));
  try {
    await props.shelf.add(body);
    values.value = { ...empty(), ...Object.fromEntries(props.fields.filter((f) => f.choices).map((f) => [f.name, chosen(f)])) };
    tell(`${props.one.charAt(0).toUpperCase()}${props.one.slice(1)} saved.`, false);
    form.value?.querySelector<HTMLElement>("input, select")?.focus({ preventScroll: true });
  } catch (error) {
    wrong.value = error instanceof Failure ? error.fields : {};
    tell(Object.keys(wrong.value).length > 0 ? "Not saved: see above." : `Not saved: ${inWords(error)}.`, true);
  }
  busy.value = false;
}

async function older() {
  busy.value = true;
  await props.shelf.loadOlder();
  busy.value = false;
}
</script>

<template>
  <section :id="id" class="card" :aria-labelledby="`${id}-title`">
    <div class="head">
      <h2 :id="`${id}-title`">{{ title }}
        <span v-for="version in shelf.versions" :key="version" class="version" :class="`v${version}`" :title="`Version ${version}`">v{{ version }}</span></h2>
      <span class="count">{{ shelf.documents ? `${shelf.total} ${one}${shelf.total === 1 ? "" : "s"}` : "" }}</span>
    </div>
    <form ref="form" novalidate @submit.prevent="save">
      <div v-for="field in fields" :key="field.name" class="field" :class="{ narrow: field.narrow }">
        <label :for="`${id}-${field.name}`">{{ field.label }}</label>
        <select v-if="field.choices" :id="`${id}-${field.name}`" :value="chosen(field)" :aria-invalid="field.name in wrong" :aria-describedby="`${id}-${field.name}-wrong`"
          @change="values[field.name] = ($event.target as HTMLSelectElement).value">
          <option v-if="field.choices.length === 0" value="">none yet</option>
          <option v-for="choice in field.choices" :key="choice.id" :value="choice.id">{{ choice.name }}</option>
        </select>
        <input v-else :id="`${id}-${field.name}`" :value="values[field.name]" :type="field.number ? 'number' : 'text'" :min="field.number ? 1 : undefined" :maxlength="field.most"
          autocomplete="off" :aria-invalid="field.name in wrong" :aria-describedby="`${id}-${field.name}-wrong`" @input="values[field.name] = ($event.target as HTMLInputElement).value" />
        <p :id="`${id}-${field.name}-wrong`" class="wrong">{{ wrong[field.name] ?? "" }}</p>
      </div>
      <button type="submit" :disabled="busy">{{ busy ? "Saving …" : button }}</button>
    </form>
    <p class="notice" :class="{ bad: isBad || failure }" role="status">{{ [notice, failure].filter(Boolean).join(" ") }}</p>
    <ul class="list" :aria-label="title">
      <li v-if="!shelf.documents" class="waiting">{{ failure ? "Nothing to show yet." : "Loading …" }}</li>
      <li v-else-if="shelf.documents.length === 0" class="empty">No {{ one }}s yet. Add one above.</li>
      <template v-else><li v-for="document in shelf.documents" :key="document.id"><slot :document="document" /></li></template>
    </ul>
    <button v-if="shelf.next" type="button" class="more" :disabled="busy" @click="older">Show older</button>
    <footer class="who">
      <span v-if="!last" class="answered">No requests yet</span>
      <span v-else-if="last.failed !== undefined" class="answered bad">No answer: {{ shelf.failure || last.failed }}</span>
      <span v-else class="answered">Answered by <b>{{ last.instance }}</b> · version {{ last.version }} · {{ last.ms }} ms</span>
      <span class="trail" aria-hidden="true"><i v-for="(mark, at) in shelf.trail" :key="at" :class="{ failed: mark.failed !== undefined }"
        :title="mark.failed ?? `${mark.instance}, version ${mark.version}`" :style="mark.failed === undefined ? { background: colourOf(mark.instance) } : {}" /></span>
    </footer>
  </section>
</template>
