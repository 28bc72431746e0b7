<!-- Secrets, configs, networks, volumes or routes, and the services that use them. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { useResources, type ResourceKind } from "../composables/useResources";
import { byName } from "../core/cluster";
import { nodeName } from "../core/objects";
import { capitalise, firstFew, since } from "../core/words";
import LoadError from "../parts/LoadError.vue";
import SearchBox from "../parts/SearchBox.vue";
import WithCommands from "../parts/WithCommands.vue";
import { cluster, now, untrackedCluster } from "../state/cluster";
import { linkTo, linkToView } from "../state/route";

const props = defineProps<{ kind: ResourceKind }>();

const KINDS = ["secrets", "configs", "networks", "volumes", "routes"] as const;
/** Volumes cost one request per node. A larger cluster is shown one node at a time. */
const MAX_NODES = 25;
const PAGE = 200;
const USERS_NAMED = 12;

const nodes = computed(() => cluster().listNodes());
const chosenNode = ref(nodes.value.length > MAX_NODES ? (nodes.value[0]?.ID ?? "") : "");
const search = ref("");
const limit = ref(PAGE);
const { data, error } = useResources(props.kind, () => (chosenNode.value ? [chosenNode.value] : nodes.value.map(({ ID }) => ID)));

const serviceName = (id: string) => untrackedCluster().serviceName(id);
const rows = computed(() => (data.value?.rows ?? [])
  .filter(({ name, stack, details, usedBy }) => [name, stack, details, ...usedBy.map(serviceName)].join(" ").toLowerCase().includes(search.value.trim().toLowerCase()))
  .sort((a, b) => byName.compare(a.name, b.name)));
</script>

<template>
  <div class="view">
    <h1 class="hidden">{{ capitalise(kind) }}</h1>
    <nav class="tabs" aria-label="Resources">
      <a v-for="each in KINDS" :key="each" :href="linkToView(each)" :aria-current="each === kind ? 'page' : undefined">{{ capitalise(each) }}</a>
    </nav>
    <div class="tools">
      <SearchBox v-model="search" label="Filter by name, stack or service" />
      <select v-if="kind === 'volumes'" v-model="chosenNode" aria-label="Node">
        <option v-if="nodes.length <= MAX_NODES" value="">All nodes</option>
        <option v-for="node in nodes" :key="node.ID" :value="node.ID">{{ nodeName(node) }}</option>
      </select>
    </div>
    <LoadError :what="kind" :error="error" />
    <p v-if="data?.missing?.length" class="note wait-text">Cannot list the volumes of {{ firstFew(data.missing, 3) }}.</p>
    <div class="scroll" tabindex="0" role="region" :aria-label="capitalise(kind)">
      <table v-if="rows.length > 0" class="resources">
        <thead><tr><th>Name</th><th>Used by</th><th class="medium">Stack</th><th v-if="kind !== 'routes'" class="medium">Created</th></tr></thead>
        <tbody>
          <tr v-for="row in rows.slice(0, limit)" :key="row.key">
            <td>
              <b>{{ row.name }}</b><p class="quiet">{{ row.details }}</p>
              <p v-for="problem in row.problems" :key="problem" class="wait-text"><WithCommands :text="capitalise(problem)" /></p>
            </td>
            <td>
              <ul class="inline">
                <li v-for="id in row.usedBy.slice(0, USERS_NAMED)" :key="id"><a :href="linkTo('service', id, 'spec')">{{ serviceName(id) }}</a></li>
                <li v-if="row.usedBy.length > USERS_NAMED" class="quiet">and {{ row.usedBy.length - USERS_NAMED }} more</li>
                <li v-if="row.usedBy.length === 0" class="quiet">No service names it</li>
              </ul>
            </td>
            <td class="medium"><a v-if="row.stack" :href="linkTo('stack', row.stack)">{{ row.stack }}</a></td>
            <td v-if="kind !== 'routes'" class="medium quiet">{{ row.created && `${since(row.created, now)} ago` }}</td>
          </tr>
        </tbody>
      </table>
      <p v-else-if="!error" class="empty">{{ !data ? "Loading …" : search ? "Nothing matches the filter." : `No ${kind} found.` }}</p>
      <button v-if="rows.length > limit" type="button" class="next" @click="limit += PAGE">Show more ({{ rows.length - limit }} left)</button>
    </div>
  </div>
</template>
