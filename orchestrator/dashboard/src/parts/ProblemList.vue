<!-- What is wrong and what to do about it, above every view. Changes in progress are in the bar below instead. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { grouped, type HealthReport } from "../core/health";
import { plural } from "../core/words";
import { linkTo } from "../state/route";
import { settings } from "../state/settings";
import WithCommands from "./WithCommands.vue";

const props = defineProps<{ report: HealthReport }>();

/** Problems shown at first; more would push the view off the screen. */
const FIRST = matchMedia("(max-width: 720px)").matches ? 1 : 3;

const expanded = ref(false);
const problems = computed(() => grouped(props.report.problems.filter(({ Severity, Kind }) => Severity !== "changing" || Kind !== "service")));
</script>

<template>
  <section v-if="problems.length > 0" class="problems" aria-label="Problems" tabindex="0">
    <ul>
      <li v-for="({ problem, effects }, index) in expanded ? problems : problems.slice(0, FIRST)" :key="index" :class="problem.Severity">
        <span class="severity">{{ problem.Severity }}</span>
        <p><b><WithCommands :text="problem.Summary" /></b> <WithCommands :text="problem.Remedy ?? ''" /></p>
        <span class="links">
          <a v-if="problem.TaskID && settings.logs" :href="linkTo('task', problem.TaskID, 'logs')" :aria-label="`Last log of ${problem.Name}`">Last log</a>
          <a v-if="problem.Kind === 'node' || problem.Kind === 'service'" :href="linkTo(problem.Kind, problem.ID)" :aria-label="`Details of ${problem.Name}`">Details</a>
        </span>
        <details v-if="effects.length > 0">
          <summary>{{ plural(effects.length, "effect") }}: {{ [...new Set(effects.map(({ Name }) => Name))].join(", ") }}</summary>
          <p v-for="(effect, at) in effects" :key="at"><WithCommands :text="effect.Summary" /> <WithCommands v-if="effect.Remedy !== problem.Remedy" :text="effect.Remedy ?? ''" /></p>
        </details>
      </li>
    </ul>
    <p v-if="expanded && report.unlisted > 0" class="note quiet">{{ report.unlisted }} more are not listed.</p>
    <button v-if="problems.length > FIRST" type="button" class="link" :aria-expanded="expanded" @click="expanded = !expanded">
      {{ expanded ? "Show fewer" : `Show ${problems.length - FIRST} more` }}
    </button>
  </section>
</template>
