// Things that happen to the simulated cluster of 3 nodes, 9 services and 22 tasks.

import type { Problem } from "../src/core/health";
import type { Feed } from "./feed";

const ago = (seconds: number) => new Date(Date.now() - seconds * 1_000).toISOString();

export function report(feed: Feed, problem: Problem): void {
  feed.status = { ...feed.status, Health: problem.Severity, Problems: [problem, ...(feed.status.Problems ?? [])] };
}

export function crashLoop(feed: Feed): void {
  const old = feed.tasks[6]!;
  const Err = "non-zero exit (2)";
  report(feed, {
    Severity: "warning", Kind: "service", ID: "service1", Name: "demo_customers", TaskID: old.ID,
    Summary: "demo_customers has 1 of 2 tasks running: exit code 2, 8 times.", Remedy: "Read its log: `swarmctl logs demo_customers`.",
  });
  for (const line of ["customers 1.4.0 is starting", 'error: unknown command "serv"', "usage: customers serve | health"]) feed.logs.write(old.ID, line);
  feed.tellTask({ ...old, DesiredState: "shutdown", Status: { State: "failed", Timestamp: ago(4), Err, ContainerStatus: { ContainerID: "c0ffee", ExitCode: 2 } } });
  feed.tellTask({
    ...old, ID: "retry", CreatedAt: ago(4), DesiredState: "ready", Failures: 8,
    Waiting: { why: "back_off", until: Date.now() + 58_000 }, Status: { State: "ready", Timestamp: ago(4), Err },
  });
  feed.tellEvent({ ID: old.ID, Name: "demo_customers.1", Level: "error", Message: `failed on m1: ${Err}` });
}

export function lostNode(feed: Feed): void {
  const [node, task] = [feed.nodes[2]!, feed.tasks[8]!];
  report(feed, {
    Severity: "critical", Kind: "node", ID: node.ID, Name: "w2",
    Summary: "w2 has been down for 22 s.", Remedy: "Check that the host is on and that its agent runs: `systemctl status swarmctl-agent`.",
  });
  feed.tellNode({ ...node, Status: { ...node.Status, State: "down", Message: "no heartbeat for 2 s" } });
  feed.tellTask({ ...task, NodeID: "", Status: { State: "pending", Timestamp: ago(22), Err: "waiting for node w2, which has its local volumes" } });
  feed.tellEvent({ Kind: "node", ID: node.ID, Name: "w2", Level: "warning", Message: "is down" });
}

export function rollingUpdate(feed: Feed): void {
  const service = feed.services[0]!;
  report(feed, { Severity: "changing", Kind: "service", ID: service.ID, Name: service.Spec.Name, Summary: "demo_api-gateway is updating.", Remedy: "" });
  feed.tellService({ ...service, UpdatedAt: ago(20), UpdateStatus: { State: "updating", StartedAt: ago(20) } });
  ["running", "running", "starting"].forEach((State, index) => feed.tellTask({ ...feed.tasks[index]!, CreatedAt: ago(9), Status: { State, Timestamp: ago(5) } }));
  feed.tellEvent({ Kind: "service", ID: service.ID, Name: service.Spec.Name, Message: "update started", By: "ann" });
}

export function requestLog(feed: Feed, lines: number): void {
  for (let n = 1; n <= lines; n += 1) {
    const entry = n % 17 === 0
      ? { level: "error", msg: "upstream failed", path: `/Invoices/${n}/`, status: 503, error: "connection refused by invoices:8080 after 3 attempts" }
      : { level: "info", msg: "request", path: `/Customers/${n}/`, status: 200, ms: 2 + ((n * 7) % 19) };
    feed.logs.write(feed.tasks[n % 3]!.ID, JSON.stringify(entry));
  }
}
