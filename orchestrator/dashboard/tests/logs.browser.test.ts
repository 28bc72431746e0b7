// Reading logs in a real browser.

import { readFile } from "node:fs/promises";
import { describe, expect, test } from "vitest";
import { found } from "../../../tests/web/browser";
import { requestLog } from "./scenes";
import { button, feed, page, see, show, useDashboard } from "./session";

describe.skipIf(!found)("a log", () => {
  useDashboard();

  test("shows JSON as fields, can be searched, and downloads as it was written", async () => {
    requestLog(feed, 20);
    await show("services/stack/demo/logs");
    await see("error upstream failed path=/Invoices/17/ status=503");
    await page.getByLabel("Search log").fill("status=503");
    await see("1 of 20 lines");
    const [download] = await Promise.all([page.waitForEvent("download"), button("Download").click()]);
    expect(download.suggestedFilename()).toBe("demo.log");
    expect(await readFile(await download.path(), "utf8")).toMatch(/^\S+Z demo_api-gateway\.3@w2 \{"level":"error".*\}\n$/);
  });

  test("neither loses nor repeats a line over a pause or a broken connection", async () => {
    requestLog(feed, 100);
    await show("services/service/service0/logs");
    await see("Live · 100 lines");
    await page.locator(".log").evaluate((box) => (box.scrollTop = 0));
    await expect.poll(() => feed.logs.followers.size).toBe(0);
    requestLog(feed, 5);
    await see("Paused · 100 lines");
    await button("Resume").click();
    await see("Live · 105 lines");
    feed.cut();
    requestLog(feed, 5);
    await see("Live · 110 lines");
  });

  test("reaches further back without moving what is being read", async () => {
    requestLog(feed, 500);
    await show("services/service/service0/logs");
    await see("300 lines");
    await page.locator(".log").evaluate((box) => (box.scrollTop = 0));
    const top = async () => Math.round((await page.getByText("/Customers/201/").boundingBox())!.y);
    await see("Paused");
    const before = await top();
    await button("Show earlier lines").click();
    await see("/Customers/1/");
    expect(Math.abs((await top()) - before)).toBeLessThan(3);
    expect(await button("Show earlier lines").count()).toBe(0);
  });

  test("stays bounded and live in a flood", async () => {
    await show("services/service/service0/logs");
    await see("Live");
    requestLog(feed, 30_000);
    await see("/Customers/30000/");
    await see("Live · 5,000 lines");
    expect(await page.locator(".log .line").count()).toBe(300);
  });
});
