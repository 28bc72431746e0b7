<!-- One or two metrics over time. Pointing at the chart shows the values at that time. -->
<script setup lang="ts">
import { computed, ref } from "vue";
import { axisTop, formatMetric, linePath, type Metric, type Point, type Span } from "../core/usage";

const props = defineProps<{ title: string; series: { metric: Metric; label?: string }[]; points: Point[]; span: Span }>();

const pointedAt = ref<number | null>(null);
const unit = computed(() => props.series[0]?.metric ?? "CPU");
const peak = computed(() => Math.max(0, ...props.series.flatMap(({ metric }) => props.points.map((point) => point[metric] ?? 0))));
const top = computed(() => axisTop(unit.value, peak.value));
const chosen = computed(() => {
  const time = pointedAt.value ?? props.span.to;
  return props.points.reduce((best, point) => (Math.abs(point.Time - time) < Math.abs(best.Time - time) ? point : best));
});
const cursor = computed(() => ((chosen.value.Time - props.span.from) / (props.span.to - props.span.from)) * 100);

const timeOf = (seconds: number) => new Date(seconds * 1000).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });

function point(event: PointerEvent) {
  const { left, width } = (event.currentTarget as Element).getBoundingClientRect();
  pointedAt.value = props.span.from + ((event.clientX - left) / width) * (props.span.to - props.span.from);
}
</script>

<template>
  <figure class="chart">
    <figcaption>
      <b>{{ title }}</b>
      <span v-for="({ metric, label }, index) in series" :key="metric" :class="`series${index}`">{{ label }} {{ formatMetric(metric, chosen[metric] ?? 0) }}</span>
      <span class="quiet">at {{ timeOf(chosen.Time) }}</span>
    </figcaption>
    <p class="axis">{{ formatMetric(unit, top) }}</p>
    <svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img" :aria-label="`${title} over time, peak ${formatMetric(unit, peak)}`"
      @pointermove="point" @pointerdown="point" @pointerleave="pointedAt = null">
      <path class="grid" :d="`M0 0H100M0 50H100M0 100H100${pointedAt === null ? '' : `M${cursor} 0V100`}`" />
      <path v-for="({ metric }, index) in series" :key="metric" :class="`series${index}`" :d="linePath(points, metric, span, top)" />
    </svg>
    <p class="axis between"><span>{{ timeOf(span.from) }}</span><span>{{ timeOf((span.from + span.to) / 2) }}</span><span>now</span></p>
  </figure>
</template>
