import { expect, test } from "vitest";
import { KEPT_EVENTS, mergeEvents, type HistoryRecord } from "./history";

const record = (Revision: number, ID = "a") => ({ Revision, ID, Kind: "task", Action: "failed" }) as HistoryRecord;

test("events are newest first and appear once", () => {
  const merged = mergeEvents([record(2), record(1)], [record(2), record(2, "b"), record(3)]);
  expect(merged).toEqual([record(3), record(2, "b"), record(2), record(1)]);
});

test("the oldest events make room", () => {
  const merged = mergeEvents([], Array.from({ length: KEPT_EVENTS + 5 }, (_, n) => record(n)));
  expect([merged.length, merged.at(-1)?.Revision]).toEqual([KEPT_EVENTS, 5]);
});
