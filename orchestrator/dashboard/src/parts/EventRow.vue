<!-- One event, with a link to its object while that exists. -->
<script setup lang="ts">
import { computed } from "vue";
import type { HistoryRecord } from "../core/history";
import { levelTone } from "../core/logText";
import { clock } from "../core/words";
import { cluster } from "../state/cluster";
import { linkTo } from "../state/route";

const props = defineProps<{ event: HistoryRecord }>();
const link = computed(() => {
  const { Kind, ID, Name } = props.event;
  if (Kind === "stack") return linkTo(Kind, Name);
  return (Kind === "node" || Kind === "service" || Kind === "task") && cluster()[`${Kind}s`].has(ID) ? linkTo(Kind, ID) : undefined;
});
</script>

<template>
  <li class="event">
    <time class="quiet" :datetime="event.Time" :title="event.Time">{{ clock(event.Time, Date.now()) }}</time>
    <span class="quiet">{{ event.Kind }}</span>
    <p>
      <a v-if="link" :href="link"><b>{{ event.Name }}</b></a><b v-else>{{ event.Name }}</b>
      {{ event.Message }} <span v-if="event.By" class="badge">by {{ event.By }}</span> <span v-if="event.Level !== 'info'" class="badge" :class="levelTone(event.Level)">{{ event.Level }}</span>
    </p>
  </li>
</template>
