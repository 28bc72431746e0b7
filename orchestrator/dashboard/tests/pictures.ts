// The screenshots of the dashboard, taken of the simulated cluster. Run by `make pictures`.

import { test } from "vitest";
import { picture } from "../../../tests/web/browser";
import { crashLoop, lostNode, requestLog, rollingUpdate } from "./scenes";
import { feed, page, see, show, useDashboard } from "./session";

useDashboard();

const viewport = { width: 1280, height: 800 };

test("nodes", async () => {
  crashLoop(feed);
  await show("nodes", { viewport: { ...viewport, height: 700 } });
  await see("1 warning");
  await page.locator(".meter").first().waitFor();
  await picture(page, "dashboard-nodes");
});

test("update", async () => {
  rollingUpdate(feed);
  await show("services/service/service0/load", { viewport });
  for (const part of [".chart", ".current-load", ".service .meter", ".health.changing"]) await page.locator(part).first().waitFor();
  await picture(page, "dashboard-update");
});

test("logs", async () => {
  requestLog(feed, 60);
  await show("services/service/service0/logs", { viewport: { width: 1280, height: 560 }, colorScheme: "dark" });
  await see("60 lines");
  await picture(page, "dashboard-logs");
});

test("phone", async () => {
  crashLoop(feed);
  lostNode(feed);
  await show("problems", { viewport: { width: 390, height: 760 }, colorScheme: "dark" });
  await see("2 problems");
  await see("unknown command");
  await picture(page, "dashboard-phone");
});
