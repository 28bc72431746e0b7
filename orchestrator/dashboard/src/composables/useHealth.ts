// The cluster's name and health, also shown in the tab's title.

import { computed, watchEffect } from "vue";
import { healthReport, type Status } from "../core/health";
import { joined } from "../core/words";
import { disconnected, tick } from "../state/cluster";
import { hasSettings } from "../state/settings";
import { isVisible, useQuery } from "./useQuery";

export function useHealth() {
  const { data, error } = useQuery<Status>(() => (hasSettings.value ? "status" : null), {
    everyMs: 15_000,
    gapMs: 2_000,
    refreshOn: () => `${tick.value} ${disconnected.value}`,
  });
  const name = computed(() => data.value?.Name ?? "");
  const report = computed(() => healthReport(data.value, error.value));
  // A hidden tab does not ask, so its title makes no claim about health.
  watchEffect(() => (document.title = joined([name.value, isVisible.value && report.value.label, "swarmctl"])));
  return { name, report, error };
}
