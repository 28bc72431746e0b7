import { expect, test } from "vitest";
import { axisTop, formatMetric, linePath, meter, type Point, type UsageRow } from "./usage";

const row = (used: number, reserved: number, capacity: number) => ({ Used: { CPU: used }, Reserved: { CPU: reserved }, Capacity: { CPU: capacity } }) as UsageRow;

test("a bar shows used and reserved as parts of the whole, and never overflows", () => {
  expect(meter(row(1, 2, 4), "CPU")).toMatchObject({ used: 25, reserved: 50, isHigh: false, text: "1 core of 4 cores, 2 cores reserved" });
  expect(meter(row(5, 0, 4), "CPU")).toMatchObject({ used: 100, isHigh: true });
  expect(meter(row(0.5, 0, 0), "CPU")).toMatchObject({ hasScale: false, isHigh: false, text: "0.5 cores, no limit" });
});

test("a line breaks where figures are missing", () => {
  const points = [0, 60, 240].map((Time) => ({ Time, CPU: 1 }) as Point);
  expect(linePath(points, "CPU", { from: 0, to: 240, step: 60 }, 4)).toBe("M0.0 75.0h0L25.0 75.0M100.0 75.0h0");
});

test("an axis ends at a round value above the peak", () => {
  expect([0, 0.3, 1, 7].map((peak) => axisTop("CPU", peak))).toEqual([0.01, 0.5, 1, 10]);
  expect([0, 3e6].map((peak) => formatMetric("NetworkIn", axisTop("NetworkIn", peak)))).toEqual(["1 KiB/s", "4 MiB/s"]);
});
