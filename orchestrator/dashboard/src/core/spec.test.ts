import { expect, test } from "vitest";
import { sparse } from "./fixtures";
import { describeSpec } from "./spec";

const entries = describeSpec(sparse({
  Name: "web",
  Mode: { Global: {} },
  TaskTemplate: {
    ContainerSpec: { Env: ["PASSWORD=hunter2=x"], Args: ["sh", "-c", "a b"], User: "app", Engine: { PostStart: [{ Env: ["KEY=hunter2"] }] } },
    Networks: [{ Target: "n1", Aliases: ["web"] }],
    Resources: { Limits: { NanoCPUs: 5e8, MemoryBytes: 2 ** 28 } },
    LogDriver: { Name: "splunk", Options: { "splunk-token": "hunter2" } },
  },
}), new Map([["n1", "front"]]));

test("a spec reads as lines, including settings without wording of their own", () => {
  expect(Object.fromEntries(entries.map(({ label, lines }) => [label, lines]))).toMatchObject({
    Command: ['sh -c "a b"'], Variables: ["PASSWORD"], Networks: ["front as web"], Limits: ["0.5 cores, 256 MiB"], Reservations: ["None"],
    Other: ["User: app", "Engine.PostStart.Env: KEY"],
  });
});

test("values of variables and driver options appear nowhere", () => {
  expect(JSON.stringify(entries)).not.toContain("hunter2");
});
