// The log search form. It outlives its view, and a panel can fill it in.

import { reactive, ref } from "vue";
import { EMPTY_SEARCH } from "../core/logSearch";

export const logSearch = reactive({ ...EMPTY_SEARCH });
/** Counts the searches that were asked for. */
export const searches = ref(0);

export function searchLogsOf(name: string, text: string): void {
  Object.assign(logSearch, EMPTY_SEARCH, { name, text });
  searches.value += 1;
  location.hash = "#/logs";
}
