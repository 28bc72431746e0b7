import { expect, test } from "vitest";
import { ApiError } from "./api";
import { sparse } from "./fixtures";
import { downText, healthReport, splitCommands, type Severity, type Status } from "./health";

test("an old verdict is not shown when the managers stop answering", () => {
  const health = (error: unknown) => healthReport(sparse<Status>({ Name: "prod", Health: "healthy" }), error).health;
  expect([null, new TypeError(), new ApiError(503, "too many readers"), new ApiError(503, "The swarm does not have a leader.")].map(health))
    .toEqual(["healthy", "unknown", "unknown", "critical"]);
});

test("changes in progress do not count as problems", () => {
  const label = (...all: Severity[]) =>
    healthReport(sparse<Status>({ Name: "", Health: "critical", MoreProblems: 5, Problems: all.map((Severity) => ({ Severity, Summary: "" })) }), null).label;
  expect([label("critical", "changing"), label("critical", "warning")]).toEqual(["1 problem", "7 problems"]);
});

test("only text between two backticks is a command", () => {
  expect(splitCommands("Run `a b`, not `c").filter((part) => part.isCommand)).toEqual([{ text: "a b", isCommand: true }]);
});

const reportOf = (Summary: string) => healthReport(sparse<Status>({ Health: "critical", Problems: [{ ID: "w2", Summary }] }), null);

test("a problem has no countdown of its own", () => {
  expect(reportOf("Crashing, 3 times in a row; next try in 1 min 4 s.").problems[0]?.Summary).toBe("Crashing, 3 times in a row.");
});

test("a lost node shows how long it has been silent", () => {
  expect(downText(reportOf("w2 has been down for 3 min."), sparse({ ID: "w2", Status: { Message: "no heartbeat for 2.0 s" } }))).toBe("no heartbeat for 3 min");
});

test("a cause and its effects count as one problem", () => {
  const Problems = [{ Summary: "", Key: "a" }, { Summary: "", Cause: "a" }, { Summary: "", Cause: "unlisted" }];
  expect(healthReport(sparse<Status>({ Health: "critical", Problems }), null).label).toBe("2 problems");
});
