<!-- A progress bar with its numbers. -->
<script setup lang="ts">
import { computed } from "vue";

const props = defineProps<{ done: number; all: number; label: string }>();
const part = computed(() => (props.all === 0 ? 0 : Math.min(100, (props.done / props.all) * 100)));
</script>

<template>
  <span class="progress" :class="{ short: done < all, zero: done === 0 && all > 0 }">
    <span class="bar" role="progressbar" :aria-label="label" :aria-valuenow="Math.min(done, all)" aria-valuemin="0" :aria-valuemax="Math.max(all, 1)"
      :aria-valuetext="`${done} of ${all}`"><i :style="{ width: `${part}%` }" /></span>
    <b>{{ done }}/{{ all }}</b>
  </span>
</template>
