import { expect, test } from "vitest";
import type { Span } from "./api";
import { waterfall } from "./waterfall";

const span = (id: string, parent: string, start_us: number, end_us: number): Span =>
  ({ id, parent, start_us, end_us, service: "", name: "", failed: false, attributes: {} });
const layOut = (...spans: Span[]) => waterfall(spans).rows.map((row) => [row.span.id, row.depth, row.left, row.width]);

test("children follow their parent, also those that outlast it", () => {
  expect(layOut(span("late", "first", 150, 200), span("second", "root", 120, 130), span("first", "root", 110, 120), span("root", "", 100, 140)))
    .toEqual([["root", 0, 0, 40], ["first", 1, 10, 10], ["late", 2, 50, 50], ["second", 1, 20, 10]]);
});

test("a span whose parent is lost is still shown", () => {
  expect(layOut(span("orphan", "lost", 0, 10))).toEqual([["orphan", 0, 0, 100]]);
});
