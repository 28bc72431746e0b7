// The latest verdict on the cluster, for the parts of the page that depend on it.

import { computed, shallowRef } from "vue";
import { healthReport } from "../core/health";
import { disconnected } from "./cluster";

export const report = shallowRef(healthReport(null, null));

/** Whether nodes and tasks are only as they were last known. A manager without a leader keeps its streams open. */
export const isStale = computed(() => disconnected.value !== null || report.value.isLeaderless === true);
