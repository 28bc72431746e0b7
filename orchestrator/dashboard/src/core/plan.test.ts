import { expect, test } from "vitest";
import { sparse } from "./fixtures";
import { stackPlan } from "./plan";

test("a plan shows simple values, hides variables and names the services it leaves behind", () => {
  const spec = (Image: string) => ({ Name: "web", Container: { Image, Env: [`KEY=${Image}`] } });
  const update = { Action: "update" as const, Kind: "service", Name: "web", Fields: ["Container.Image", "Container.Env", "Container.Env.0"], ReplacedTasks: ["a"] };
  const plan = stackPlan(sparse({ Changes: [update, { Action: "keep", Kind: "network", Name: "old" }] }), [spec("web:1"), { Name: "old" }], sparse({ Services: [spec("web:2")] }));
  expect(plan).toMatchObject({ summary: "1 to update, 1 unchanged.", changes: [{ Note: "replaces 1 task" }], warnings: ["Not in the files, and left running: old"] });
  expect(plan.changes[0]?.Fields).toEqual([{ Path: "Container.Image", Old: "web:1", New: "web:2" }, { Path: "Container.Env.KEY" }, { Path: "Container.Env.0" }]);
});
