import { expect, test } from "vitest";
import { automationOf } from "./automation";

test.each<[string, Record<string, string>]>([
  ["", { "swarm.cronjob.schedule": "@daily" }],
  ["schedule @daily", { "swarm.cronjob.enable": "true", "swarm.cronjob.schedule": "@daily" }],
  ["schedule 0 3 * * * Asia/Tokyo", { "swarmctl.schedule.cron": "0 3 * * *", "swarmctl.schedule.timezone": "Asia/Tokyo" }],
  ["schedule paused", { "swarmctl.schedule.cron": "@daily", "swarmctl.schedule.paused": "true" }],
  ["autoscales 1 to 8", { "swarmctl.autoscale.max": "8" }],
])("labels read: %s", (text, Labels) => expect(automationOf({ Labels })).toBe(text));
