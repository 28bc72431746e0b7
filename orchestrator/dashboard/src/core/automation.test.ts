import { expect, test } from "vitest";
import { automationOf } from "./automation";

const Schedule = { Cron: "0 3 * * *", TimeZone: "Asia/Tokyo", Paused: false };

test.each([
  ["", {}],
  ["schedule 0 3 * * * Asia/Tokyo", { Schedule }],
  ["schedule paused", { Schedule: { ...Schedule, Paused: true } }],
  ["autoscales 1 to 8", { Autoscale: { Min: 1, Max: 8 } }],
])("automation reads: %s", (text, settings) => expect(automationOf({ Automation: { HasCanary: false, ...settings } })).toBe(text));
