import { expect, test } from "vitest";
import { ApiError } from "./api";
import { sparse } from "./fixtures";
import { healthReport, splitCommands, type Severity, type Status } from "./health";

test("an old verdict is not shown when the managers stop answering", () => {
  const health = (error: unknown) => healthReport(sparse<Status>({ Name: "prod", Health: "healthy" }), error).health;
  expect([null, new TypeError(), new ApiError(503, "too many readers"), new ApiError(503, "The swarm does not have a leader.")].map(health))
    .toEqual(["healthy", "unknown", "unknown", "critical"]);
});

test("changes in progress do not count as problems", () => {
  const label = (...all: Severity[]) =>
    healthReport(sparse<Status>({ Name: "", Health: "critical", MoreProblems: 5, Problems: all.map((Severity) => ({ Severity })) }), null).label;
  expect([label("critical", "changing"), label("critical", "warning")]).toEqual(["1 problem", "7 problems"]);
});

test("only text between two backticks is a command", () => {
  expect(splitCommands("Run `a b`, not `c").filter((part) => part.isCommand)).toEqual([{ text: "a b", isCommand: true }]);
});
