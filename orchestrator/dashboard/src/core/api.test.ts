import { expect, test } from "vitest";
import { ApiError, changedNothing, isUnsupported, path } from "./api";

test("a name cannot leave its place in a path", () => {
  expect(path`stacks/${"a/../b?c"}/diff?to=${"1&x"}`).toBe("stacks/a%2F..%2Fb%3Fc/diff?to=1%26x");
});

test("a missing route is told apart from a missing object", () => {
  expect(["page not found", "stack shop not found"].map((text) => isUnsupported(new ApiError(404, text)))).toEqual([true, false]);
});

test("only a refusal proves that nothing changed", () => {
  expect([new ApiError(409, ""), new ApiError(503, ""), new TypeError()].map(changedNothing)).toEqual([true, false, false]);
});
