<!-- The files and variables of a deploy. The managers read the files, and the plan comes first. -->
<script setup lang="ts">
import { computed, ref, toRefs, watch } from "vue";
import { isUnsupported, messageOf } from "../core/api";
import type { Schemas } from "../core/schema";
import { addUploads, composeBody, isYaml, withEdits } from "../core/upload";
import { drafts, isEdited, type Draft } from "../state/drafts";
import { askDeploy } from "../state/questions";
import { api } from "../state/settings";

const props = defineProps<{ draft: Draft }>();

const { stack, uploads, pasted, variables, withheld } = toRefs(props.draft);
const stored = computed(() => Object.keys(props.draft.base?.source.Variables ?? {}).filter((name) => name !== "HOME"));
const prune = ref(false);
const pruneAll = ref(false);
const busy = ref(false);
const failure = ref("");
const failureBox = ref<HTMLElement | null>(null);

watch(failureBox, (box) => box?.scrollIntoView({ block: "nearest" }), { flush: "post" });

function add(event: Event) {
  const input = event.target as HTMLInputElement;
  // Paths from a folder begin with the folder's own name.
  const files = [...(input.files ?? [])].map((file) => ({ path: file.webkitRelativePath.replace(/^[^/]*\//, "") || file.name, content: file }));
  input.value = "";
  try {
    uploads.value = addUploads(uploads.value, files, props.draft.files.length > 0);
    failure.value = "";
  } catch (error) {
    failure.value = messageOf(error);
  }
}

async function plan() {
  if (busy.value) return;
  busy.value = true;
  failure.value = "";
  try {
    const typed = pasted.value.trim() ? [{ path: "pasted.yml", content: new Blob([pasted.value]), isCompose: true }] : [];
    const { base, files } = props.draft;
    const body = await composeBody(stack.value.trim(), withEdits(files, [...uploads.value, ...typed]), variables.value);
    // An empty field is a missing value, which the managers ask for if the files still need it.
    const entered = Object.fromEntries(Object.entries(withheld.value).filter(([, value]) => value));
    const convert = () => api.value.post<Schemas["ComposeReply"]>("compose", { ...body, Revision: base?.revision, Environment: { ...entered, ...body.Environment } });
    const { Request, Warnings } = await convert();
    const edit = base && { changesText: isEdited(props.draft), ensureCurrent: convert, close: () => drafts.delete(body.Stack) };
    askDeploy({ stack: body.Stack, request: Request, prune: !prune.value ? "0" : pruneAll.value ? "all" : "1" }, Warnings, edit);
  } catch (error) {
    failure.value = isUnsupported(error) ? "You can deploy from here once the managers are upgraded. Until then, use swarmctl deploy." : messageOf(error);
  }
  busy.value = false;
}
</script>

<template>
  <form class="deploy" @submit.prevent="plan">
    <slot />
    <div class="buttons">
      <label class="button">Add files <input class="hidden" type="file" multiple @change="add" /></label>
      <label class="button">Add a folder <input class="hidden" type="file" webkitdirectory @change="add" /></label>
    </div>
    <ul v-if="uploads.length > 0" class="uploads" aria-label="Files">
      <li v-for="(upload, index) in uploads" :key="index">
        <input v-model.trim="upload.path" class="code" :aria-label="`Path of file ${index + 1}`" spellcheck="false" />
        <label v-if="isYaml(upload.path) || upload.isCompose"><input v-model="upload.isCompose" type="checkbox" /> Compose file</label>
        <button type="button" class="icon" :aria-label="`Remove ${upload.path}`" @click="uploads.splice(index, 1)">✕</button>
      </li>
    </ul>
    <label v-if="!draft.base" class="field">Or paste a Compose file <textarea v-model="pasted" class="code" rows="7" wrap="off" autocapitalize="off" spellcheck="false" /></label>
    <label v-for="name in draft.base?.source.Withheld" :key="name" class="field">
      {{ name }} <span class="quiet">is not stored; enter it again</span> <input v-model="withheld[name]" type="password" autocomplete="new-password" />
    </label>
    <label class="field">Variables, one NAME=value per line <textarea v-model="variables" class="code" rows="2" autocapitalize="off" spellcheck="false" /></label>
    <p v-if="stored.length > 0" class="quiet">Already set: {{ stored.join(", ") }}</p>
    <label><input v-model="prune" type="checkbox" /> Remove services that are no longer in the files</label>
    <label v-if="prune"><input v-model="pruneAll" type="checkbox" /> Also remove unused networks, secrets and configs</label>
    <div class="buttons"><button type="submit" class="main">{{ busy ? "Checking …" : "Show plan" }}</button></div>
    <pre v-if="failure" ref="failureBox" class="output bad-text" role="alert">{{ failure }}</pre>
  </form>
</template>
