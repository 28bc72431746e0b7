<!-- Deploys a stack from uploaded or pasted Compose files. -->
<script setup lang="ts">
import { reactive } from "vue";
import DeployForm from "../parts/DeployForm.vue";
import { newDraft } from "../state/drafts";

const draft = reactive(newDraft());
</script>

<template>
  <div class="view scroll">
    <DeployForm :draft="draft">
      <h1>Deploy a stack</h1>
      <label class="field">Stack name <input v-model="draft.stack" autocomplete="off" autocapitalize="off" spellcheck="false" /></label>
      <div>
        <p>Files</p>
        <p class="quiet">Add the Compose file and the files it refers to: .env, configs and secrets. Later Compose files override earlier ones.</p>
      </div>
    </DeployForm>
  </div>
</template>
