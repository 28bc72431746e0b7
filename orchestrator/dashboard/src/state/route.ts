// Where the user is. It is kept in the address, so links can be shared and Back works.

import { reactive } from "vue";
import { formatRoute, parseRoute, type PanelKind, type View } from "../core/route";

export const route = reactive(parseRoute(location.hash));
addEventListener("hashchange", () => Object.assign(route, parseRoute(location.hash)));

/** Opens an object beside the current view. */
export const linkTo = (kind: PanelKind, id = "", tab = ""): string => formatRoute({ view: route.view, kind, id, tab });

/** Changes the view and keeps the panel open. */
export const linkToView = (view: View): string => formatRoute({ ...route, view });

export function open(kind: PanelKind, id: string): void {
  location.hash = linkTo(kind, id);
}

export function close(): void {
  location.hash = formatRoute({ ...route, kind: null });
}
