<!-- The Compose files of a stack's newest revision, and their editor. -->
<script setup lang="ts">
import { computed } from "vue";
import { useQuery } from "../composables/useQuery";
import { hasStatus, path } from "../core/api";
import type { Schemas } from "../core/schema";
import DeployForm from "../parts/DeployForm.vue";
import LoadError from "../parts/LoadError.vue";
import { cluster } from "../state/cluster";
import { drafts, newDraft } from "../state/drafts";
import { api } from "../state/settings";

const props = defineProps<{ id: string }>();

const { data, error } = useQuery(() => path`stacks/${props.id}/revisions`, {
  everyMs: 30_000,
  gapMs: 5_000,
  refreshOn: () => cluster().listServices(),
  load: async (target, signal) => {
    const revision = (await api.value.get<Schemas["StackRevisionSummary"][]>(target, signal)).at(-1)?.Revision ?? 0;
    const { Request } = await api.value.get<Schemas["StackRevisionBody"]>(`${target}/${revision}`, signal);
    return { revision, source: Request.Source };
  },
});
const draft = computed(() => drafts.get(props.id));

function edit() {
  const { revision, source } = data.value ?? {};
  if (revision && source) drafts.set(props.id, newDraft(props.id, { revision, source }));
}
</script>

<template>
  <DeployForm v-if="draft?.base" :draft="draft">
    <div class="between"><h3>Editing revision {{ draft.base.revision }}</h3><button type="button" @click="drafts.delete(id)">Discard</button></div>
    <p v-if="data && data.revision !== draft.base.revision" class="wait-text" role="alert">Revision {{ data.revision }} was deployed meanwhile. Copy your changes, discard them here, and edit again.</p>
    <label v-for="file in draft.files" :key="file.Name" class="field">
      {{ file.Name }} <textarea v-model="file.Text" class="code" :rows="Math.min(22, file.Text.split('\n').length + 1)" wrap="off" autocapitalize="off" spellcheck="false" />
    </label>
    <p class="quiet">Secrets, configs, env files, mounted files and variables keep their deployed values unless you add them here. Images are not built again.</p>
  </DeployForm>
  <template v-else-if="data?.source">
    <div class="between"><h3>Revision {{ data.revision }}</h3><button type="button" @click="edit">Edit</button></div>
    <figure v-for="{ Name, Text } in data.source.Files" :key="Name"><figcaption class="code">{{ Name }}</figcaption><pre class="output">{{ Text }}</pre></figure>
  </template>
  <p v-else-if="data || hasStatus(error, 404)" class="empty">
    No file is stored for this stack. A deploy from this page or with <code>swarmctl deploy</code> stores it, unless it is larger than 256 KiB or holds a secret's value, or an upgrade is not finalized.
  </p>
  <LoadError v-else what="the file" :error="error" />
</template>
