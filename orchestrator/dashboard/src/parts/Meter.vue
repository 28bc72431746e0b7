<!-- Used and reserved as parts of the whole, labelled with a percentage, the amount, or all three figures. -->
<script setup lang="ts">
import { computed } from "vue";
import { meter, type Resource, type UsageRow } from "../core/usage";

const props = defineProps<{ row: UsageRow; resource: Resource; show: "share" | "amount" | "all" }>();
const bar = computed(() => meter(props.row, props.resource));
const figure = computed(() => (props.show === "all" ? bar.value.text : props.show === "share" && bar.value.hasScale ? `${Math.round(bar.value.used)}%` : bar.value.amount));
</script>

<template>
  <span class="meter" :class="{ high: bar.isHigh, scaled: bar.hasScale }" :style="{ '--used': `${bar.used}%`, '--reserved': `${bar.reserved}%` }"
    role="img" :title="`${resource}: ${bar.text}`" :aria-label="`${resource}: ${bar.text}`">
    <span v-if="show !== 'amount'" class="quiet">{{ show === "share" && resource === "Memory" ? "Mem" : resource }}</span><span>{{ figure }}</span>
  </span>
</template>
