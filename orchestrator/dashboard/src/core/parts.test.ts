// The small parts: lines and frames as they come in pieces, windows, colours, words.

import { describe, expect, test } from "vitest";
import { checkImage, checkReplicas } from "./actions";
import { Colours } from "./colours";
import { KEPT_LINES, LogReader, mergeLines, tailFor } from "./logs";
import { LineSplitter } from "./stream";
import { cardHeight, DENSITIES, HEAD, visibleRows, visibleEvenRows, rowTops } from "./windows";
import { bytes, since } from "./words";

function frame(stream: number, text: string): Uint8Array {
  const payload = new TextEncoder().encode(text);
  const bytes = new Uint8Array(8 + payload.length);
  bytes[0] = stream;
  new DataView(bytes.buffer).setUint32(4, payload.length);
  bytes.set(payload, 8);
  return bytes;
}

test("lines are whole however they were cut", () => {
  const splitter = new LineSplitter();
  expect(splitter.push('{"a"')).toEqual([]);
  expect(splitter.push(':1}\n{"b":2}\n\n{"c"')).toEqual(['{"a":1}', '{"b":2}']);
  expect(splitter.push(":3}\n")).toEqual(['{"c":3}']);
});

describe("a log", () => {
  const details = "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t1";

  test("is read frame by frame, in any pieces", () => {
    const bytes = [...frame(1, `2026-01-01T00:00:00Z ${details} héllo\n`), ...frame(2, "bare\n")];
    for (const size of [1, 7, 500]) {
      const reader = new LogReader(true);
      const lines = [];
      for (let at = 0; at < bytes.length; at += size) lines.push(...reader.push(Uint8Array.from(bytes.slice(at, at + size))));
      expect(lines).toEqual([
        { stream: "stdout", time: "2026-01-01T00:00:00Z", task: "t1", text: "héllo" },
        { stream: "stderr", time: "", task: "", text: "bare" },
      ]);
    }
  });

  test("of a terminal is plain, and its colours are left out", () => {
    const reader = new LogReader(false);
    const text = `2026-01-01T00:00:00Z ${details} \u001b[31mred\u001b[0m\r\nnot yet`;
    expect(reader.push(new TextEncoder().encode(text)).map((line) => line.text)).toEqual(["red"]);
  });
});

describe("lines of several tasks", () => {
  const line = (time: string, text = "") => ({ time, stream: "stdout" as const, task: "", text });

  test("are merged by time, and those fetched twice appear once", () => {
    expect(mergeLines([line("2"), line("4")], [line("3"), line("4"), line("4", "other")])).toEqual([line("2"), line("3"), line("4"), line("4", "other")]);
  });

  test("are bounded in number and in size", () => {
    const kept = (text: string) => mergeLines([], Array.from({ length: KEPT_LINES + 1 }, (_, n) => line(String(n), text))).length;
    expect([kept("x"), kept("x".repeat(10_000))]).toEqual([KEPT_LINES, 400]);
    expect(new LogReader(true).push(frame(1, "x".repeat(1e6)))[0]?.text.length).toBeLessThan(17_000);
    expect([0, 10, 1_000].map((tasks) => tailFor(300, tasks))).toEqual([300, 300, 3]);
  });
});

describe("windows", () => {
  test("only rows that touch the window are in sight", () => {
    const tops = rowTops([100, 50, 200, 100], 10);
    expect([...tops]).toEqual([0, 110, 170, 380, 490]);
    expect(visibleRows(tops, 0, 100)).toEqual({ first: 0, end: 1 });
    expect(visibleRows(tops, 115, 180)).toEqual({ first: 1, end: 3 });
    expect(visibleRows(tops, 400, 9999)).toEqual({ first: 3, end: 4 });
    expect(visibleRows(rowTops([], 10), 0, 100)).toEqual({ first: 0, end: 0 });
  });

  test("rows of one height, also behind the end", () => {
    expect(visibleEvenRows(1_000, 50, 500, 750)).toEqual({ first: 10, end: 15 });
    expect(visibleEvenRows(3, 50, 500, 750)).toEqual({ first: 3, end: 3 });
    expect(visibleEvenRows(3, 50, -200, 100)).toEqual({ first: 0, end: 2 });
  });

  test("a card is as high as its tasks and no higher than its density allows", () => {
    expect(cardHeight(3, DENSITIES.cards, 300)).toBe(HEAD + 3 * 48 + 10);
    expect(cardHeight(20, DENSITIES.dots, 180)).toBe(HEAD + 3 * 20 + 10);
    expect(cardHeight(5_000, DENSITIES.rows, 300)).toBe(cardHeight(6_000, DENSITIES.rows, 300));
  });
});

test("services get colours of their own while there are any, and none is red or green", () => {
  const names = Array.from({ length: 12 }, (_, n) => `service${n}`);
  const colours = new Colours();
  colours.assign(names);
  const given = names.map((name) => colours.of(name));
  expect(new Set(given).size).toBe(12);
  expect(given.map((colour) => parseInt(colour.slice("hsl(".length))).filter((hue) => hue < 180 || hue > 300)).toEqual([]);
  colours.assign([...names.slice(1), "new"]);
  expect(["new", ...names.slice(1)].map((name) => colours.of(name))).toEqual(given);
});

test("what may be typed is judged before it is sent", () => {
  expect([checkReplicas("3"), checkReplicas("0")]).toEqual(["", ""]);
  for (const text of ["", "-1", "1.5", "x", "1e9"]) expect(checkReplicas(text)).not.toBe("");
  expect(checkImage("registry.example:5000/shop/web:2")).toBe("");
  expect(checkImage("two words")).not.toBe("");
});

test("times and sizes are read as people read them", () => {
  const at = Date.parse("2026-01-02T00:00:00Z");
  expect(since("2026-01-01T23:59:18Z", at)).toBe("42 s");
  expect(since("2026-01-01T20:00:00Z", at)).toBe("4 h");
  expect(since(undefined, at)).toBe("");
  expect([bytes(16 * 2 ** 30), bytes(512 * 2 ** 20), bytes(0)]).toEqual(["16 GiB", "512 MiB", "0 B"]);
});
