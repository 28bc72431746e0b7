// Where the API is and what this user may do there, from `settings.json` beside the page.

import { computed, shallowRef } from "vue";
import { Api } from "../core/api";
import type { Settings } from "../core/objects";

/** Built from its parts, because `fetch` refuses an address with a user name in it. */
const PAGE = new URL(".", location.origin + location.pathname).href;

export const settings = shallowRef<Settings>({ api: "../", readOnly: true, logs: false });
export const hasSettings = shallowRef(false);
export const api = computed(() => new Api(new URL(settings.value.api, PAGE).href));

export const silentManagers = async (signal: AbortSignal): Promise<string[]> =>
  (await new Api(PAGE).get<Settings>("settings.json?managers=1", signal)).silentManagers ?? [];

export async function loadSettings(): Promise<void> {
  settings.value = await new Api(PAGE).get<Settings>("settings.json");
  hasSettings.value = true;
}
