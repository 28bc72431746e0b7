<!-- One log line. Many programs log everything to stderr, so only a line's own level colours it. -->
<script setup lang="ts">
import { computed } from "vue";
import { colourOf } from "../core/colours";
import type { LogLine } from "../core/logs";
import { levelTone, parseEntry } from "../core/logText";
import { clock } from "../core/words";
import Marked from "./Marked.vue";

const props = defineProps<{ line: LogLine; source: string; word: string; asFields: boolean }>();
const entry = computed(() => (props.asFields ? parseEntry(props.line.text) : null));
</script>

<template>
  <li class="line" :style="source ? { '--colour': colourOf(source) } : undefined">
    <span class="origin quiet" :title="`${line.time}, ${line.stream}`">{{ clock(line.time, Date.now()) }} {{ source }}</span>
    <span v-if="entry" class="text">
      <b v-if="entry.level" :class="`${levelTone(entry.level)}-text`">{{ `${entry.level} ` }}</b>
      <Marked :text="entry.message" :word="word" />
      <span v-for="[name, value] in entry.fields" :key="name"><span class="accent-text">{{ ` ${name}=` }}</span><Marked :text="value" :word="word" /></span>
    </span>
    <span v-else class="text"><Marked :text="line.text" :word="word" /></span>
  </li>
</template>
