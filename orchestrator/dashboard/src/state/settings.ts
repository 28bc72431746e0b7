// Where the API is and what this user may do there, from `settings.json` beside the page.

import { computed, shallowRef } from "vue";
import { Api } from "../core/api";
import type { Settings } from "../core/objects";
import { credentials, PAGE } from "./session";

export const settings = shallowRef<Settings>({ api: "../", readOnly: true, logs: false });
export const hasSettings = shallowRef(false);
export const api = computed(() => new Api(new URL(settings.value.api, PAGE).href, credentials));

export const isAdmin = computed(() => !settings.value.readOnly && (settings.value.roles?.some(({ Role }) => Role === "admin") ?? true));
export const viewsAll = computed(() => settings.value.roles?.some(({ Stacks }) => Stacks.length === 0) ?? true);

/** Only decides which buttons are shown; the managers enforce it. */
export function mayDeploy(stack: string): boolean {
  const covers = (pattern: string) => (pattern.endsWith("*") ? stack.startsWith(pattern.slice(0, -1)) : stack === pattern);
  const { readOnly, roles = [] } = settings.value;
  return isAdmin.value || (!readOnly && roles.some(({ Role, Stacks }) => Role === "deployer" && Stacks.some(covers)));
}

export const silentManagers = async (signal: AbortSignal): Promise<string[]> =>
  (await new Api(PAGE, credentials).get<Settings>("settings.json?managers=1", signal)).silentManagers ?? [];

export async function loadSettings(): Promise<void> {
  settings.value = await new Api(PAGE, credentials).get<Settings>("settings.json");
  hasSettings.value = true;
}
