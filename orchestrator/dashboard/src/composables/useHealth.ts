// The cluster's name and health, also shown in the tab's title.

import { computed, watchEffect } from "vue";
import { healthReport, type Status } from "../core/health";
import { joined } from "../core/words";
import { disconnected, tick } from "../state/cluster";
import { report } from "../state/health";
import { hasSettings, silentManagers } from "../state/settings";
import { isVisible, useQuery } from "./useQuery";

export function useHealth() {
  const { data, error } = useQuery<Status>(() => (hasSettings.value ? "status" : null), {
    everyMs: 15_000,
    gapMs: 2_000,
    refreshOn: () => `${tick.value} ${disconnected.value}`,
  });
  const name = computed(() => data.value?.Name ?? "");
  const { data: silent } = useQuery(() => (report.value.isLeaderless ? "managers" : null), { everyMs: 15_000, load: (_, signal) => silentManagers(signal) });
  watchEffect(() => (report.value = healthReport(data.value, error.value, silent.value ?? [])));
  // A hidden tab does not ask, so its title makes no claim about health.
  watchEffect(() => (document.title = joined([name.value, isVisible.value && report.value.label, "swarmctl"])));
  return { name, error };
}
