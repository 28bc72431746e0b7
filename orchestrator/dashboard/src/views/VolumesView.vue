<!-- Each node's volumes, with their sizes, users and last use. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { MAX_NODES, useVolumes } from "../composables/useVolumes";
import { byName } from "../core/cluster";
import { nodeName } from "../core/objects";
import { details, lastUsed, problem, size } from "../core/volumes";
import { firstFew } from "../core/words";
import LoadError from "../parts/LoadError.vue";
import ResourceTabs from "../parts/ResourceTabs.vue";
import SearchBox from "../parts/SearchBox.vue";
import UsedBy from "../parts/UsedBy.vue";
import WithCommands from "../parts/WithCommands.vue";
import { cluster, now, untrackedCluster } from "../state/cluster";
import { linkTo } from "../state/route";

const PAGE = 200;

const nodes = computed(() => cluster().listNodes());
const chosenNode = ref("");
const search = ref("");
const limit = ref(PAGE);
const { data, error } = useVolumes(() => chosenNode.value);

const serviceName = (id: string) => untrackedCluster().serviceName(id);
const rows = computed(() => (data.value?.rows ?? [])
  .filter(({ name, node, stack, usedBy }) => [name, node, stack, ...usedBy.map(serviceName)].join(" ").toLowerCase().includes(search.value.trim().toLowerCase()))
  .sort((a, b) => byName.compare(a.name, b.name) || byName.compare(a.node, b.node)));
</script>

<template>
  <div class="view">
    <ResourceTabs kind="volumes" />
    <div class="tools">
      <SearchBox v-model="search" label="Filter by name, node, stack or service" />
      <select v-model="chosenNode" aria-label="Node">
        <option value="">All nodes</option>
        <option v-for="node in nodes" :key="node.ID" :value="node.ID">{{ nodeName(node) }}</option>
      </select>
    </div>
    <LoadError what="volumes" :error="error" />
    <p v-if="!chosenNode && nodes.length > MAX_NODES" class="note quiet">Choose a node to see its sizes and untracked volumes.</p>
    <p v-if="data?.missing.length" class="note wait-text">Sizes or untracked volumes are missing for {{ firstFew(data.missing, 3) }}.</p>
    <div class="scroll" tabindex="0" role="region" aria-label="Volumes">
      <table v-if="rows.length > 0" class="resources">
        <thead><tr><th>Name</th><th>Node</th><th class="medium">Size</th><th>Used by</th><th class="medium">Last used</th></tr></thead>
        <tbody>
          <tr v-for="row in rows.slice(0, limit)" :key="row.key">
            <td><b>{{ row.name }}</b><p class="quiet">{{ details(row, now) }}</p></td>
            <td>
              <p v-if="row.copy?.NodeState === 'removed'">{{ row.node }}</p>
              <p v-else><a :href="linkTo('node', row.nodeId)">{{ row.node }}</a></p>
              <p v-if="problem(row)" class="wait-text"><WithCommands :text="problem(row)" /></p>
            </td>
            <td class="medium">{{ size(row) }}</td>
            <td><UsedBy :services="row.usedBy" none="No service" /></td>
            <td class="medium quiet">{{ lastUsed(row, now) }}</td>
          </tr>
        </tbody>
      </table>
      <p v-else-if="!error" class="empty">{{ !data ? "Loading …" : search ? "Nothing matches the filter." : "No volumes found." }}</p>
      <button v-if="rows.length > limit" type="button" class="next" @click="limit += PAGE">Show more ({{ rows.length - limit }} left)</button>
    </div>
  </div>
</template>
