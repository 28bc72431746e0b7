// Keeps the answer to a request up to date while its component is shown and the tab is visible.

import { ref, shallowRef, watch } from "vue";
import { Poller } from "../core/retry";
import { api } from "../state/settings";

export interface QueryOptions<T> {
  everyMs?: number;
  gapMs?: number;
  /** Asks again when this value changes. */
  refreshOn?: () => unknown;
  /** For targets that change while the user scrolls: waits until the target is steady, and keeps the old answer meanwhile. */
  settleMs?: number;
  /** Replaces the plain GET. */
  load?: (target: string, signal: AbortSignal) => Promise<T>;
}

export const isVisible = ref(!document.hidden);
document.addEventListener("visibilitychange", () => (isVisible.value = !document.hidden));

/** Nothing is requested while `target` is null. After a failure `data` keeps the last answer. */
export function useQuery<T>(target: () => string | null, options: QueryOptions<T> = {}) {
  const { everyMs, gapMs = 1_000, refreshOn, settleMs = 0, load = (url, signal) => api.value.get<T>(url, signal) } = options;
  const data = shallowRef<T | null>(null);
  const error = shallowRef<unknown>(null);
  let poller: Poller | undefined;

  async function run(url: string, signal: AbortSignal) {
    if (!isVisible.value) return;
    try {
      const answer = await load(url, signal);
      if (signal.aborted) return;
      data.value = answer;
      error.value = null;
    } catch (reason) {
      if (!signal.aborted) error.value = reason;
      throw reason;
    }
  }

  watch(target, (url, _, onCleanup) => {
    if (!settleMs || url === null) data.value = error.value = null;
    if (url === null) return;
    const next = (poller = new Poller((signal) => run(url, signal), { gapMs, everyMs }));
    const timer = setTimeout(() => next.refresh(), settleMs);
    onCleanup(() => {
      clearTimeout(timer);
      next.stop();
    });
  }, { immediate: true });
  watch([isVisible, () => refreshOn?.()], () => poller?.refresh());
  return { data, error };
}
