// Follows a log. Pausing closes the stream; resuming fetches what was written meanwhile.

import { computed, onBeforeUnmount, ref, shallowRef, watch } from "vue";
import { withTimeout } from "../core/api";
import { KEPT_LINES, LOG_FORMAT, mergeLines, readLog, tailFor, type LogLine } from "../core/logs";
import { reconnecting } from "../core/stream";
import { api } from "../state/settings";
import { isVisible } from "./useQuery";

export interface LogSource {
  path: string;
  tasks: () => number;
  /** Whether the log is complete. */
  hasEnded: () => boolean;
}

/** Lines that are shown while following. */
const FIRST_LINES = 300;
/** New lines are rendered in batches. */
const BATCH_MS = 150;
/** A resumed stream starts this much earlier, because the nodes' clocks differ. */
const OVERLAP_SECONDS = 5;

export function useLog(source: LogSource) {
  const lines = shallowRef<LogLine[]>([]);
  /** How many of the newest lines the user has asked to see. */
  const depth = ref(FIRST_LINES);
  const paused = ref(false);
  const state = ref<"Connecting …" | "Live" | "Ended">("Connecting …");
  const error = shallowRef<unknown>(null);
  /** False if fewer lines came than a single task was asked for. */
  const mayHaveEarlier = computed(() => lines.value.length >= tailFor(depth.value, source.tasks()));
  const closed = new AbortController();
  let pending: LogLine[] = [];
  let timer: ReturnType<typeof setTimeout> | undefined;

  function flush() {
    clearTimeout(timer);
    timer = undefined;
    if (pending.length > 0) lines.value = mergeLines(lines.value, pending);
    pending = [];
  }

  function add(added: LogLine[]) {
    pending = pending.concat(added);
    if (pending.length > 2 * KEPT_LINES) pending = mergeLines([], pending);
    timer ??= setTimeout(flush, BATCH_MS);
  }

  async function follow(signal: AbortSignal) {
    flush();
    const newest = Date.parse(lines.value.at(-1)?.time ?? "");
    const since = newest ? `&since=${Math.floor(newest / 1000) - OVERLAP_SECONDS}` : "";
    const tail = tailFor(newest ? KEPT_LINES : FIRST_LINES, source.tasks());
    const response = await api.value.request(`${source.path}?${LOG_FORMAT}&follow=1&tail=${tail}${since}`, { signal });
    state.value = "Live";
    error.value = null;
    await readLog(response, add);
    if (!source.hasEnded()) return;
    state.value = "Ended";
    return "done" as const;
  }

  /** Pauses and reaches further back. The API reads logs only from their end, so this asks for a longer tail. */
  async function loadEarlier(): Promise<void> {
    paused.value = true;
    const wanted = Math.min(KEPT_LINES, depth.value * 3);
    const newest = lines.value.at(-1)?.time ?? "";
    let earlier: LogLine[] = [];
    try {
      const response = await api.value.request(`${source.path}?${LOG_FORMAT}&tail=${tailFor(wanted, source.tasks())}`, { signal: withTimeout(closed.signal) });
      await readLog(response, (added) => (earlier = mergeLines(earlier, added.filter(({ time }) => time <= newest))));
      lines.value = mergeLines(lines.value, earlier);
      if (paused.value) depth.value = wanted;
      error.value = null;
    } catch (reason) {
      error.value = reason;
    }
  }

  watch(() => !paused.value && isVisible.value, (following, _, onCleanup) => {
    if (!following) return flush();
    depth.value = FIRST_LINES;
    const stop = new AbortController();
    onCleanup(() => stop.abort());
    void reconnecting(() => follow(stop.signal), (reason) => {
      error.value = reason;
      state.value = "Connecting …";
    }, stop.signal);
  }, { immediate: true });
  onBeforeUnmount(() => closed.abort());
  return { lines, depth, paused, state, error, mayHaveEarlier, loadEarlier };
}
