import { expect, test } from "vitest";
import { colourOf } from "./colour";

test("instances get many colours, and none is red or green", () => {
  const colours = new Set(Array.from({ length: 200 }, (_, n) => colourOf(`invoices.${n}`)));
  expect(colours.size).toBe(15);
  const hues = [...colours].map((colour) => parseInt(colour.slice("hsl(".length)));
  expect(hues.filter((hue) => hue < 180 || hue > 300)).toEqual([]);
});
