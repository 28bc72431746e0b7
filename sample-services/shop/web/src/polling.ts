// Keeps a resource up to date while its component is shown. Polling needs no state in a replica,
// so it goes on through a deploy or a lost host.
import { onScopeDispose, shallowRef } from "vue";
import { request, type ApiError } from "./api";

/** Pauses grow while the answer stays the same or fails, up to four times `intervalMs`. */
export function usePolling<T>(path: string, intervalMs: number, isFinal: (value: T) => boolean = () => false) {
  const data = shallowRef<T>();
  const error = shallowRef<ApiError>();
  let active = true;
  onScopeDispose(() => (active = false));

  async function poll(pauseMs: number): Promise<void> {
    if (!active) return;
    try {
      if (!document.hidden || !data.value) {
        const value = await request<T>("GET", path);
        if (JSON.stringify(value) !== JSON.stringify(data.value)) [data.value, pauseMs] = [value, intervalMs];
        error.value = undefined;
        if (isFinal(value)) return;
      }
    } catch (failure) {
      error.value = failure as ApiError;
    }
    setTimeout(() => poll(Math.min(pauseMs * 1.5, intervalMs * 4)), pauseMs);
  }
  void poll(intervalMs);
  return { data, error };
}
