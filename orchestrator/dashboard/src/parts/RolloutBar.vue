<!-- Updates, rollbacks and starts that are under way, below every view. -->
<script setup lang="ts">
import { computed } from "vue";
import { rolloutOf } from "../core/services";
import { cluster } from "../state/cluster";
import { linkTo, linkToView } from "../state/route";
import Progress from "./Progress.vue";

const SHOWN = 3;

const rollouts = computed(() => cluster().listServices().flatMap((service) => {
  const rollout = rolloutOf(service, cluster().tally(service.ID));
  return rollout ? [{ id: service.ID, name: service.Spec.Name, ...rollout }] : [];
}));
</script>

<template>
  <section v-if="rollouts.length > 0" class="rollouts" aria-label="In progress">
    <a v-for="{ id, name, text, done, all } in rollouts.slice(0, SHOWN)" :key="id" :href="linkTo('service', id)">
      <b>{{ name }}</b> <span>{{ text }}</span> <Progress class="changing" :done="done" :all="all" :label="`Progress of ${name}`" />
    </a>
    <a v-if="rollouts.length > SHOWN" :href="linkToView('services')">and {{ rollouts.length - SHOWN }} more</a>
  </section>
</template>
