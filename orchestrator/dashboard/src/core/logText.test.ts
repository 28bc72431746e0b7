import { expect, test } from "vitest";
import { lineMatches, parseEntry, splitHits } from "./logText";

test("a JSON line becomes a level, a message and fields, and long ids keep their digits", () => {
  expect(parseEntry('{"level":50,"msg":"no","id":12345678901234567891,"user":{"a":1}}'))
    .toEqual({ level: "error", message: "no", fields: [["id", "12345678901234567891"], ["user", '{"a":1}']] });
});

test.each(["plain", "{broken}", "[1]", "{}"])("%s stays text", (text) => expect(parseEntry(text)).toBeNull());

test("a search is literal, ignores case and finds fields as they are shown", () => {
  expect(splitHits("x A.(b axb", "a.(b")).toEqual(["x ", "A.(b", " axb"]);
  expect(["status=500", "status=200"].map((word) => lineMatches('{"status":500}', word))).toEqual([true, false]);
});
