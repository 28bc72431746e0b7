<!-- Every service: replicas, roll-out, and why not everything runs. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { imageOfSpec, type Service } from "../core/objects";
import { updateWords } from "../core/words";
import Progress from "../parts/Progress.vue";
import VirtualRows from "../parts/VirtualRows.vue";
import { linkTo, loaded, cluster, hues } from "../state";

const search = ref("");
const only = ref<"all" | "short">("all");
const shown = computed(() => {
  const word = search.value.trim().toLowerCase();
  return cluster().listServices().filter((service) => {
    const tally = cluster().tally(service.ID);
    if (only.value === "short" && tally.running >= tally.wanted && !updating(service)) return false;
    return word === "" || service.Spec.Name.toLowerCase().includes(word) || imageOfSpec(service.Spec).toLowerCase().includes(word);
  });
});

const updating = (service: Service) => /^(updating|rollback_started)$/.test(service.UpdateStatus?.State ?? "");
const paused = (service: Service) => /paused$/.test(service.UpdateStatus?.State ?? "");

function mode(service: Service): string {
  const { Replicated, Global } = service.Spec.Mode;
  return Replicated ? "" : Global ? "global" : "job";
}

const ports = (service: Service) =>
  (service.Endpoint?.Ports ?? []).filter((port) => port.PublishedPort).map((port) => `:${port.PublishedPort}`).join(" ");

/** The one line that says most. */
function words(service: Service): string {
  const tally = cluster().tally(service.ID);
  const parts: string[] = [];
  if (updating(service)) parts.push(`${updateWords(service.UpdateStatus?.State)}: ${tally.updatedRunning} of ${tally.wanted} renewed`);
  else if (paused(service)) parts.push(`${updateWords(service.UpdateStatus?.State)}: ${service.UpdateStatus?.Message ?? ""}`);
  const [first, ...others] = tally.reasons;
  if (first) parts.push(`${first.tasks}× ${first.text}${others.length > 0 ? ` (and ${others.length} other reasons)` : ""}`);
  return parts.join(" · ");
}
</script>

<template>
  <div class="view">
    <h1 class="hidden">Services</h1>
    <div class="tools">
      <label class="search"><span class="hidden">Filter by service or image</span>
        <input v-model="search" type="search" placeholder="Filter by service or image" autocomplete="off" spellcheck="false" /></label>
      <label><span class="hidden">Services shown</span>
        <select v-model="only"><option value="all">all services</option><option value="short">not settled</option></select></label>
    </div>
    <p v-if="loaded && shown.length === 0" class="empty">
      {{ cluster().services.size === 0 ? "There are no services yet. Deploy a stack: swarmctl deploy shop -c compose.yml" : "Nothing matches the filter." }}
    </p>
    <VirtualRows :items="shown" :height="64" :id="(service) => service.ID" label="Services">
      <template #default="{ item }">
        <a class="service" :class="{ told: words(item) }" :href="linkTo('services', 'service', item.ID)" :style="{ '--hue': hues.of(item.Spec.Name) }">
          <b class="name">{{ item.Spec.Name }}</b>
          <Progress :done="cluster().tally(item.ID).running" :all="cluster().tally(item.ID).wanted" :label="`running tasks of ${item.Spec.Name}`" />
          <span class="image quiet">{{ [imageOfSpec(item.Spec), mode(item), ports(item)].filter(Boolean).join(" · ") }}</span>
          <span class="words" :class="{ grave: paused(item) || (cluster().tally(item.ID).phases.failed > 0) }" :title="words(item)">{{ words(item) }}</span>
        </a>
      </template>
    </VirtualRows>
  </div>
</template>
