import { expect, test } from "vitest";
import { failureSummary, lastAttempt, outages } from "./failure";
import { clusterOf, task, type Sparse } from "./fixtures";
import type { Task } from "./objects";

const ended = (id: string, State: string, ExitCode: number, more: Sparse<Task> = {}) =>
  task(id, { DesiredState: "shutdown", Status: { State, Timestamp: "", ContainerStatus: { ExitCode } }, ...more });
const waiting = task("next", { CreatedAt: "2026-01-02T00:00:00Z", Failures: 8, Waiting: { why: "back_off", until: 30_000 } }, "ready");

test("the last attempt is the newest one of the same slot, or of the same node in a global service", () => {
  const later = { CreatedAt: "2026-01-01T00:00:00.5Z" };
  const cluster = clusterOf({ task: [ended("other", "failed", 1, { ...later, Slot: 2, NodeID: "w2" }), ended("new", "failed", 2, later), ended("old", "failed", 1)] });
  expect(lastAttempt(cluster, waiting)?.ID).toBe("new");
  expect(lastAttempt(cluster, { ...waiting, Slot: 0, NodeID: "w2" })?.ID).toBe("other");
  expect(lastAttempt(cluster, { ...waiting, Failures: 0 })).toBeUndefined();
});

const exhausted = ended("a", "failed", 1, { Failures: 2, Waiting: { why: "restarts_exhausted" } });

test.each([
  ["Crashing: exit code 2, 8 times; next try in 30 s", waiting, ended("a", "failed", 2), 0],
  ["Could not start, 8 times; trying again now", waiting, ended("a", "rejected", 0), 31_000],
  ["Exited by itself: exit code 0, 8 times; next try in 1 s", waiting, ended("a", "complete", 0), 29_900],
  ["Unhealthy, 8 times; next try in 30 s", waiting, task("a", { Status: { State: "failed", Err: "unhealthy container", ContainerStatus: { ExitCode: 143 } } }), 0],
  ["Failed, 8 times; next try in 30 s", waiting, undefined, 0],
  ["Crashed: exit code 1, 3 times; the restart policy allows no more tries", exhausted, exhausted, 0],
])("a failure reads: %s", (text, current, attempt, now) => {
  expect(failureSummary(current, attempt, now)).toBe(text);
});

test("tasks with the same reason form one entry, and failures come first", () => {
  const cluster = clusterOf({ task: [task("a", {}, "assigned"), task("b", {}, "preparing"), task("c", {}, "pending", "no suitable node"), waiting, task("d")] });
  expect(outages(cluster).map(({ phase, tasks }) => [phase, tasks.length])).toEqual([["failed", 1], ["waiting", 1], ["starting", 2]]);
});

test("a task keeps its name after its service is removed", () => {
  const left = task("a", { ServiceID: "7z1ijgu85zsr", Name: "shop_web.1" });
  expect(clusterOf({ task: [left] }).taskName(left)).toBe("shop_web.1");
});
