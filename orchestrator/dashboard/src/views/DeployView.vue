<!-- Deploys a stack from Compose files. The managers read the files, and the plan comes first. -->
<script setup lang="ts">
import { ref, watch } from "vue";
import { isUnsupported, messageOf } from "../core/api";
import type { Schemas } from "../core/schema";
import { addUploads, composeBody, isYaml, type Upload } from "../core/upload";
import { askDeploy } from "../state/questions";
import { api } from "../state/settings";

const stack = ref("");
const uploads = ref<Upload[]>([]);
const pasted = ref("");
const variables = ref("");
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
    uploads.value = addUploads(uploads.value, files);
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
    const body = await composeBody(stack.value.trim(), [...uploads.value, ...typed], variables.value);
    const { Request, Warnings } = await api.value.post<Schemas["ComposeReply"]>("compose", body);
    askDeploy({ stack: body.Stack, request: Request, prune: !prune.value ? "0" : pruneAll.value ? "all" : "1" }, Warnings);
  } catch (error) {
    failure.value = isUnsupported(error) ? "You can deploy from here once the managers are upgraded. Until then, use swarmctl deploy." : messageOf(error);
  }
  busy.value = false;
}
</script>

<template>
  <div class="view scroll">
    <form class="deploy" @submit.prevent="plan">
      <h1>Deploy a stack</h1>
      <label class="field">Stack name <input v-model="stack" autocomplete="off" autocapitalize="off" spellcheck="false" /></label>
      <div>
        <p>Files</p>
        <p class="quiet">Add the Compose file and the files it refers to: .env, configs and secrets. Later Compose files override earlier ones.</p>
      </div>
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
      <label class="field">Or paste a Compose file <textarea v-model="pasted" class="code" rows="7" wrap="off" autocapitalize="off" spellcheck="false" /></label>
      <label class="field">Variables, one NAME=value per line <textarea v-model="variables" class="code" rows="2" autocapitalize="off" spellcheck="false" /></label>
      <label><input v-model="prune" type="checkbox" /> Remove services that are no longer in the files</label>
      <label v-if="prune"><input v-model="pruneAll" type="checkbox" /> Also remove unused networks, secrets and configs</label>
      <div class="buttons"><button type="submit" class="main">{{ busy ? "Checking …" : "Show plan" }}</button></div>
      <pre v-if="failure" ref="failureBox" class="output bad-text" role="alert">{{ failure }}</pre>
    </form>
  </div>
</template>
