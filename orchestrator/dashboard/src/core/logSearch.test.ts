import { expect, test } from "vitest";
import { EMPTY_SEARCH, parseTime, searchQuery, type LogSearch } from "./logSearch";

const at = (day: number, hour: number, minute = 0) => new Date(2026, 0, day, hour, minute).getTime();
const NOW = at(10, 9);

test.each([
  ["10m", at(10, 8, 50)], ["1h30m", at(10, 7, 30)], ["2 days ago", at(8, 9)], ["8:15", at(10, 8, 15)], ["23:00", at(9, 23)],
  ["today", at(10, 0)], ["Yesterday 02:00", at(9, 2)], ["2026-01-03 14:30", at(3, 14, 30)],
  ["1970-01-01T01:00:01+01:00", 1_000], ["1700000000", 17e11],
  ["10", NaN], ["t", NaN], ["3 months", NaN], ["25:00", NaN], ["2026-02-30", NaN],
])("the time %s", (text, time) => expect(parseTime(text, NOW)).toBe(time));

const query = (search: Partial<LogSearch>) => Object.fromEntries(new URLSearchParams(searchQuery({ ...EMPTY_SEARCH, ...search }, NOW)));

test("what is typed reaches the API unchanged", () => {
  expect(query({ text: "a+&b", isPattern: true, matchCase: true, fields: 'msg="no route" status=503' }))
    .toEqual({ pattern: "a+&b", fields: "msg=no route\nstatus=503", newest: "1", limit: "500" });
});

test("mistakes are named", () => {
  expect(() => query({ fields: "error" })).toThrow("KEY=VALUE");
  expect(() => query({ since: "1h", until: "2h" })).toThrow("later than");
});
