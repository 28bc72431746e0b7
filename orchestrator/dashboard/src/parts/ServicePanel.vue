<!-- A service: replicas, roll-out, why it is as it is, its tasks, and what can be done with it. -->
<script setup lang="ts">
import { computed, ref, toRef } from "vue";
import { isWanted, imageOfSpec, type Task } from "../core/objects";
import { clock, plural, updateWords } from "../core/words";
import { linkTo, cluster, now, place, settings, tick } from "../state";
import { useExplanation } from "./explain";
import Progress from "./Progress.vue";
import { askImage, askReplace, askRollBack, askScale } from "./questions";
import TaskRow from "./TaskRow.vue";
import VirtualRows from "./VirtualRows.vue";

const props = defineProps<{ id: string }>();
const service = computed(() => cluster().services.get(props.id));
const tally = computed(() => cluster().tally(props.id));
const update = computed(() => service.value?.UpdateStatus);
const isUpdating = computed(() => /^(updating|rollback_started)$/.test(update.value?.State ?? ""));
const history = ref(false);
const tasks = computed<Task[]>(() => {
  const all = cluster();
  const shown = [...all.tasksOf(props.id).values()].filter((task) => history.value || isWanted(task) || !ended(task));
  return all.sorted(shown);
});
const ended = (task: Task) => ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"].includes(task.Status.State);
const { sentences, failure } = useExplanation("service", toRef(props, "id"), () => tick.value && JSON.stringify([tally.value, update.value]));
const ports = computed(() =>
  (service.value?.Endpoint?.Ports ?? []).map((p) => `${p.PublishedPort ?? "?"} → ${p.TargetPort}/${p.Protocol ?? "tcp"}${p.PublishMode === "host" ? " (host)" : ""}`),
);
const mode = computed(() => {
  const { Replicated, Global, ReplicatedJob } = service.value?.Spec.Mode ?? {};
  return Replicated ? "replicated" : Global ? "one on every node" : ReplicatedJob ? "job" : "job on every node";
});
</script>

<template>
  <template v-if="service">
    <dl class="facts">
      <dt>Replicas</dt><dd><Progress :done="tally.running" :all="tally.wanted" label="running replicas" /> {{ mode }}</dd>
      <dt>Image</dt><dd class="code">{{ imageOfSpec(service.Spec) }}</dd>
      <template v-if="ports.length > 0"><dt>Ports</dt><dd>{{ ports.join(", ") }}</dd></template>
      <template v-if="update">
        <dt>Last change</dt>
        <dd>
          {{ updateWords(update.State) }}<span class="quiet"> since {{ clock(update.StartedAt ?? "", now) }}</span>
          <Progress v-if="isUpdating" class="below" :done="tally.updatedRunning" :all="tally.wanted" label="tasks renewed" />
        </dd>
      </template>
    </dl>
    <ul class="sentences" aria-label="Status"><li v-for="sentence in sentences" :key="sentence">{{ sentence }}</li></ul>
    <p v-if="failure" class="bad-text">It cannot be explained just now: {{ failure }}</p>
    <div class="buttons">
      <a v-if="settings.logs" class="button" :href="linkTo(place.view, 'logs', `service:${id}`)">Logs</a>
      <template v-if="!settings.readOnly">
        <button v-if="service.Spec.Mode.Replicated" type="button" @click="askScale(service)">Scale …</button>
        <button type="button" @click="askImage(service)">Update …</button>
        <button type="button" @click="askReplace(service)">Replace all …</button>
        <button v-if="service.PreviousSpec" type="button" @click="askRollBack(service)">Roll back …</button>
      </template>
    </div>
    <div class="between"><h3>{{ plural(tasks.length, "task") }}</h3>
      <label><input v-model="history" type="checkbox" /> with those that ended</label></div>
    <VirtualRows :items="tasks" :height="52" :id="(task) => task.ID" label="Tasks of the service"><template #default="{ item }"><TaskRow :task="item" /></template></VirtualRows>
  </template>
  <p v-else class="empty">This service no longer exists.</p>
</template>
