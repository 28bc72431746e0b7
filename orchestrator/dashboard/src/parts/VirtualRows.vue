<!-- A long list of rows of equal height. Only the visible rows are rendered. -->
<script setup lang="ts" generic="T">
import { computed, ref, watchEffect } from "vue";
import { visibleEvenRows } from "../core/windows";
import { useBox } from "../composables/useBox";

const props = defineProps<{
  items: readonly T[];
  height: number;
  id: (item: T) => string | number;
  label: string;
}>();
const emit = defineEmits<{ visible: [items: T[]] }>();

const root = ref<HTMLElement | null>(null);
const { top, height: seen } = useBox(root);
const range = computed(() => visibleEvenRows(props.items.length, props.height, top.value - 200, top.value + seen.value + 200));
const rows = computed(() => props.items.slice(range.value.first, range.value.end));

watchEffect(() => emit("visible", rows.value));
</script>

<template>
  <div ref="root" class="scroll" tabindex="0" role="region" :aria-label="label">
    <ul class="virtual" :style="{ height: `${items.length * height}px` }">
      <li
        v-for="(item, at) in rows"
        :key="id(item)"
        :style="{ transform: `translateY(${(range.first + at) * height}px)`, height: `${height}px` }"
        :aria-setsize="items.length"
        :aria-posinset="range.first + at + 1"
      >
        <slot :item="item" />
      </li>
    </ul>
  </div>
</template>
