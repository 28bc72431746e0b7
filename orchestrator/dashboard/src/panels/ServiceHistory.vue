<!-- A service's last change. The cluster keeps one earlier spec per service; older ones are in the stack's revisions. -->
<script setup lang="ts">
import { computed } from "vue";
import { useQuery } from "../composables/useQuery";
import { path } from "../core/api";
import { stackOf } from "../core/objects";
import type { Schemas } from "../core/schema";
import { clock } from "../core/words";
import ChangeList from "../parts/ChangeList.vue";
import LoadError from "../parts/LoadError.vue";
import { cluster, now } from "../state/cluster";
import { askRollBack } from "../state/questions";
import { linkTo } from "../state/route";
import { mayDeploy } from "../state/settings";

const props = defineProps<{ id: string }>();
const service = computed(() => cluster().services.get(props.id));
const { data: fields, error } = useQuery<Schemas["FieldDiff"][]>(() => (service.value?.PreviousSpec ? path`services/${props.id}/diff` : null), { refreshOn: () => service.value });
</script>

<template>
  <template v-if="service">
    <template v-if="service.PreviousSpec">
      <div class="between"><h3>Last change</h3><button v-if="mayDeploy(stackOf(service.Spec))" type="button" @click="askRollBack(service)">Roll back …</button></div>
      <LoadError what="the changes" :error="error" />
      <ChangeList v-if="fields?.length" :changes="[{ Action: 'update', Kind: 'service', Name: service.Spec.Name, Fields: fields }]" />
      <p v-else-if="fields">The settings stayed the same.</p>
    </template>
    <p v-else>There is no earlier version to roll back to.</p>
    <p class="quiet">Created at {{ clock(service.CreatedAt, now) }}.</p>
    <a v-if="stackOf(service.Spec)" :href="linkTo('stack', stackOf(service.Spec), 'history')">All revisions of the stack {{ stackOf(service.Spec) }}</a>
  </template>
  <p v-else class="empty">This service no longer exists.</p>
</template>
