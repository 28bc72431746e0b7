import { expect, test } from "vitest";
import { formatRoute, parseRoute, type Route } from "./route";

test("a route survives the address bar", () => {
  const route: Route = { view: "events", kind: "stack", id: "a/b #c", tab: "logs" };
  expect(parseRoute(formatRoute(route))).toEqual(route);
});

test.each(["", "#/nowhere", "#/nodes/task/%E0", "#/nodes/stack/%2E%2E", "#/nodes/thing/1"])("%j opens the nodes and no panel", (hash) => {
  expect(parseRoute(hash)).toMatchObject({ view: "nodes", kind: null });
});
