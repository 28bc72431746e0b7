// Events from `/history`, followed live unless the query has an end.

import { ref, shallowRef, watch } from "vue";
import { KEPT_EVENTS, mergeEvents, type HistoryRecord } from "../core/history";
import { sleep } from "../core/retry";
import { linesOf, reconnecting } from "../core/stream";
import { api } from "../state/settings";
import { isVisible } from "./useQuery";

/** The pause between two batches, so that a busy cluster does not keep the page rendering. */
const BATCH_MS = 100;

export function useHistory(filter: () => Record<string, string>) {
  const events = shallowRef<HistoryRecord[]>([]);
  const error = shallowRef<unknown>(null);
  const isLoading = ref(true);
  const query = () => new URLSearchParams(Object.entries(filter()).filter(([, value]) => value)).toString();

  // A hidden tab gives its connection back: all tabs of a browser share six.
  watch([query, isVisible], ([text, visible], [previous], onCleanup) => {
    if (text !== previous) {
      events.value = [];
      isLoading.value = true;
    }
    if (!visible) return;
    const stop = new AbortController();
    onCleanup(() => stop.abort());
    const follow = !filter().until;
    void reconnecting(async () => {
      const response = await api.value.request(`history?${text}&limit=${KEPT_EVENTS}${follow ? "&follow=1" : ""}`, { signal: stop.signal });
      error.value = null;
      isLoading.value = false;
      for await (const lines of linesOf(response)) {
        if (stop.signal.aborted) break;
        events.value = mergeEvents(events.value, lines.map((line) => JSON.parse(line) as HistoryRecord));
        await sleep(BATCH_MS);
      }
      return follow ? undefined : "done";
    }, (reason) => (error.value = reason), stop.signal);
  }, { immediate: true });
  return { events, error, isLoading };
}
