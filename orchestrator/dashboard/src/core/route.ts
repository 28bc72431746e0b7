// The part of the address after `#`: a view, and optionally the object and tab that are open beside it.

const VIEWS = ["nodes", "services", "problems", "events", "logs", "secrets", "configs", "networks", "volumes", "routes", "deploy"] as const;
const KINDS = ["node", "service", "task", "stack"] as const;

export type View = (typeof VIEWS)[number];
export type PanelKind = (typeof KINDS)[number];

export interface Route {
  view: View;
  kind: PanelKind | null;
  id: string;
  tab: string;
}

export function parseRoute(hash: string): Route {
  const [, first, second, id = "", tab = ""] = hash.split("/").map(decode);
  const view = VIEWS.find((known) => known === first) ?? "nodes";
  const kind = KINDS.find((known) => known === second);
  // Dots survive encoding, and ".." would lead a request to another path.
  return kind && !/^\.*$/.test(id) ? { view, kind, id, tab } : { view, kind: null, id: "", tab: "" };
}

export const formatRoute = ({ view, kind, id, tab }: Route): string =>
  `#/${(kind ? [view, kind, id, tab] : [view]).filter(Boolean).map(encodeURIComponent).join("/")}`;

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return "";
  }
}
