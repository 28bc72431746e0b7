<!-- Tasks that should be running and are not, grouped by service and reason. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { reasonOf } from "../core/cluster";
import { outages } from "../core/failure";
import { capitalise, joined, plural, since } from "../core/words";
import LastFailure from "../parts/LastFailure.vue";
import { cluster, now } from "../state/cluster";
import { isStale } from "../state/health";
import { linkTo } from "../state/route";

/** Entries shown at first, and added by each click. Each may fetch a log. */
const PAGE = 20;
const TASKS_NAMED = 4;

const limit = ref(PAGE);
const all = computed(() => outages(cluster()));
const count = computed(() => all.value.reduce((sum, { tasks }) => sum + tasks.length, 0));
</script>

<template>
  <div class="view">
    <h1 v-if="count > 0" class="count">{{ plural(count, "task is", "tasks are") }} not running</h1>
    <h1 v-else-if="isStale" class="empty">It is not known what is running now.</h1>
    <h1 v-else-if="cluster().totals().short > 0" class="empty">No task is waiting or failing.</h1>
    <h1 v-else class="empty good-text">Everything is running.</h1>
    <div class="scroll" tabindex="0" role="region" aria-label="Tasks that are not running">
      <article v-for="{ key, phase, tasks } in all.slice(0, limit)" :key="key" class="outage" :class="phase">
        <div class="between">
          <h2><a :href="linkTo('service', tasks[0].ServiceID)">{{ cluster().serviceName(tasks[0].ServiceID) }}</a></h2>
          <span class="quiet">{{ plural(tasks.length, "task") }}</span>
        </div>
        <LastFailure v-if="phase === 'failed'" :task="tasks[0]" />
        <p v-else :class="{ 'wait-text': phase === 'waiting' }">{{ capitalise(reasonOf(tasks[0])) }}</p>
        <ul class="inline">
          <li v-for="task in tasks.slice(0, TASKS_NAMED)" :key="task.ID">
            <a class="badge" :href="linkTo('task', task.ID)">{{ joined([cluster().taskName(task), cluster().nodeName(task.NodeID), phase === "starting" && task.Status.State, since(task.Status.Timestamp, now)]) }}</a>
          </li>
          <li v-if="tasks.length > TASKS_NAMED" class="quiet">and {{ tasks.length - TASKS_NAMED }} more</li>
        </ul>
      </article>
      <button v-if="all.length > limit" type="button" class="next" @click="limit += PAGE">Show more ({{ all.length - limit }} left)</button>
    </div>
  </div>
</template>
