<!-- Secrets, configs, networks or routes, and the services that use them. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { useResources, type ResourceKind } from "../composables/useResources";
import { byName } from "../core/cluster";
import { domainLinks } from "../core/domains";
import { capitalise, since } from "../core/words";
import DomainLinks from "../parts/DomainLinks.vue";
import LoadError from "../parts/LoadError.vue";
import ResourceTabs from "../parts/ResourceTabs.vue";
import SearchBox from "../parts/SearchBox.vue";
import UsedBy from "../parts/UsedBy.vue";
import WithCommands from "../parts/WithCommands.vue";
import { now, untrackedCluster } from "../state/cluster";
import { linkTo } from "../state/route";

const props = defineProps<{ kind: ResourceKind }>();

const PAGE = 200;

const search = ref("");
const limit = ref(PAGE);
const { data, error } = useResources(props.kind);

const serviceName = (id: string) => untrackedCluster().serviceName(id);
const rows = computed(() => (data.value ?? [])
  .filter(({ name, stack, details, usedBy }) => [name, stack, details, ...usedBy.map(serviceName)].join(" ").toLowerCase().includes(search.value.trim().toLowerCase()))
  .sort((a, b) => byName.compare(a.name, b.name)));
</script>

<template>
  <div class="view">
    <ResourceTabs :kind="kind" />
    <div class="tools">
      <SearchBox v-model="search" label="Filter by name, stack or service" />
    </div>
    <LoadError :what="kind" :error="error" />
    <div class="scroll" tabindex="0" role="region" :aria-label="capitalise(kind)">
      <table v-if="rows.length > 0" class="resources">
        <thead><tr><th>Name</th><th>Used by</th><th class="medium">Stack</th><th v-if="kind !== 'routes'" class="medium">Created</th></tr></thead>
        <tbody>
          <tr v-for="row in rows.slice(0, limit)" :key="row.key">
            <td>
              <p v-if="row.route"><b><DomainLinks :routes="[row.route]" /></b></p>
              <b v-if="!row.route || domainLinks([row.route])[0]?.text !== row.name">{{ row.name }}</b><p class="quiet">{{ row.details }}</p>
              <p v-for="problem in row.problems" :key="problem" class="wait-text"><WithCommands :text="capitalise(problem)" /></p>
            </td>
            <td>
              <UsedBy :services="row.usedBy" none="No service names it" />
              <a v-if="row.route?.Port" class="button" :href="linkTo('service', row.route.ServiceID, 'traffic')" :aria-label="`Traffic of ${row.name}`">Traffic</a>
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
