<!-- A stack's revisions, newest first, each with its changes and a way back to it. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { useQuery } from "../composables/useQuery";
import { hasStatus, path } from "../core/api";
import type { Schemas } from "../core/schema";
import { capitalise, clock, firstFew, joined, plural } from "../core/words";
import ChangeList from "../parts/ChangeList.vue";
import LoadError from "../parts/LoadError.vue";
import { cluster, now } from "../state/cluster";
import { askStackRollBack } from "../state/questions";
import { mayDeploy } from "../state/settings";

type Revision = Schemas["StackRevisionSummary"];

const TONES: Record<string, string> = { served: "good", pending: "wait", failed: "bad", "rolled-back": "bad" };

const props = defineProps<{ id: string }>();
const { data, error } = useQuery<Revision[]>(() => path`stacks/${props.id}/revisions`, { refreshOn: () => cluster().listServices(), everyMs: 30_000 });
const revisions = computed(() => (data.value ?? []).map((revision, index, all) => ({ ...revision, previous: all[index - 1]?.Revision })).reverse());

const opened = ref(0);
const { data: changes, error: diffError } = useQuery<Schemas["ObjectDiff"][]>(() => {
  const from = revisions.value.find(({ Revision }) => Revision === opened.value)?.previous;
  return from ? path`stacks/${props.id}/diff?from=${from}&to=${opened.value}` : null;
});

function summary({ RollbackTo, Added, Changed, Removed, Services }: Revision): string {
  const lists = Object.entries({ added: Added, changed: Changed, removed: Removed }).map(([verb, names]) => names.length > 0 && `${verb} ${firstFew(names, 4)}`);
  return capitalise(joined([RollbackTo && `rolled back to revision ${RollbackTo}`, ...lists], "; ")) || plural(Services, "service");
}
</script>

<template>
  <p v-if="hasStatus(error, 404)" class="empty">This stack has no revisions. They are kept when you deploy from this page or with <code>swarmctl deploy</code>.</p>
  <LoadError v-else what="the revisions" :error="error" />
  <ul class="revisions">
    <li v-for="revision in revisions" :key="revision.Revision">
      <div class="between">
        <h3>Revision {{ revision.Revision }} <span v-if="revision.Newest" class="badge accent">latest</span></h3>
        <span class="quiet">
          <span v-if="revision.OnlyFailed" class="badge bad">served, then failed</span>
          <span v-else-if="revision.Outcome" class="badge" :class="TONES[revision.Outcome]">{{ revision.Outcome.replace("-", " ") }}</span>
          {{ joined([clock(revision.CreatedAt, now), revision.Author], " by ") }}
        </span>
      </div>
      <p>{{ summary(revision) }}</p>
      <div class="buttons">
        <button v-if="revision.previous" type="button" :aria-expanded="opened === revision.Revision" @click="opened = opened === revision.Revision ? 0 : revision.Revision">
          {{ opened === revision.Revision ? "Hide" : "Show" }} changes
        </button>
        <button v-if="!revision.Newest && mayDeploy(id)" type="button" @click="askStackRollBack(id, revision.Revision)">Roll back to {{ revision.Revision }} …</button>
      </div>
      <template v-if="opened === revision.Revision">
        <LoadError what="the changes" :error="diffError" />
        <ChangeList v-if="changes?.length" :changes="changes" />
        <p v-else-if="changes" class="quiet">No differences.</p>
      </template>
    </li>
  </ul>
</template>
