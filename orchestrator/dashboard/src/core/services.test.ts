import { expect, test } from "vitest";
import { clusterOf, node, service, task } from "./fixtures";
import { STACK_LABEL, type Port, type Service, type Task } from "./objects";
import { portLinks } from "./ports";
import { activityOf, byStack, shortName } from "./services";

test("services are grouped by label, and a spare task does not hide a missing one", () => {
  const services = [service("a_loose", 1), service("shop_db", 1), service("shop_web", 1)];
  for (const { Spec } of services.slice(1)) Spec.Labels = { [STACK_LABEL]: "shop" };
  const cluster = clusterOf({ service: services, task: ["a", "b"].map((id) => task(id, { ServiceID: "shop_web" })) });
  expect(byStack(cluster, services).map((stack) => [stack.name, stack.services.map(shortName), stack.running, stack.wanted]))
    .toEqual([["shop", ["db", "web"], 1, 2], ["", ["a_loose"], 0, 1]]);
});

test.each<[string | undefined, Service["UpdateStatus"], Task[]]>([
  [undefined, { State: "completed" }, [task("a"), task("b")]],
  ["2 tasks are starting", null, [task("a", {}, "assigned"), task("b", {}, "starting")]],
  ["1 waiting for db", null, [task("a", {}, "ready", "waiting for db")]],
  ["1 failing", null, [task("a", { Failures: 3 }, "starting")]],
  ["Rolling back: 1 of 2 tasks done", { State: "rollback_started", StartedAt: "2025-01-01T00:00:00Z" }, [task("a")]],
  ["Update paused: a task failed", { State: "paused", Message: "a task failed" }, []],
])("a service's activity reads: %s", (text, UpdateStatus, tasks) => {
  const web = service("web", 2, { UpdateStatus });
  expect(activityOf(web, clusterOf({ service: [web], task: tasks }).tally("web"))?.text).toBe(text);
});

test.each<[Partial<Port>, string | undefined]>([
  [{}, "http://10.0.0.2:8080/"],
  [{ TargetPort: 443 }, "https://10.0.0.2:8080/"],
  [{ PublishMode: "host" }, "http://[fd00::3]:8080/"],
  [{ Protocol: "udp" }, undefined],
  [{ HostIP: "127.0.0.1" }, undefined],
])("port %j links to %s", (port, url) => {
  const nodes = ["10.0.0.1", "10.0.0.2", "fd00::3"].map((Addr, n) => ({ ...node(`w${n}`), Status: { State: n ? "ready" : "down", Addr } }));
  const web = service("web", 1, { Endpoint: { Ports: [{ TargetPort: 80, PublishedPort: 8080, ...port }] } });
  expect(portLinks(clusterOf({ node: nodes, task: [task("a", { NodeID: "w2" })] }), web).map((link) => link.url)).toEqual([url]);
});
