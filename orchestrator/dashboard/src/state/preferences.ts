// Choices that the browser remembers.

import { ref, watch, type Ref } from "vue";

export const theme = remembered("theme", "auto");
export const chosenDensity = remembered("density", "auto");
/** Keys of the stacks that are folded, one per line. */
export const foldedStacks = remembered("folded", "");

function remembered(name: string, fallback: string): Ref<string> {
  const key = `dashboard.${name}`;
  const value = ref(withStorage((storage) => storage.getItem(key)) ?? fallback);
  watch(value, (next) => withStorage((storage) => storage.setItem(key, next)));
  return value;
}

/** Storage may be blocked or full. A choice then lasts as long as the page. */
function withStorage<T>(use: (storage: Storage) => T): T | null {
  try {
    return use(localStorage);
  } catch {
    return null;
  }
}
