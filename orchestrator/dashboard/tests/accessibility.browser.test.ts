// Every view, tab and dialog of a cluster in trouble: light and dark, desktop and phone.
//
// With SCREENSHOTS set to a folder, each of them is also saved there.

import { describe, expect, test } from "vitest";
import { found, violations } from "../../../tests/web/browser";
import { crashLoop, lostNode, requestLog, rollingUpdate } from "./scenes";
import { button, feed, go, page, see, show, useDashboard } from "./session";

/** A route, a text that shows it has loaded, and a button to press first. */
const SCREENS: [route: string, text: string, press?: string][] = [
  ["nodes", "Disk"],
  ["services", "9 services"],
  ["problems", "unknown command"],
  ["events", "by ann"],
  ["logs", "on page 0"],
  ["routes/service/service0/traffic", "Latency"],
  ["services/stack/demo/file", "password.txt"],
  ["services/stack/demo/file", "Already set", "Edit"],
  ["volumes", "demo_data"],
  ["routes", "No certificate for shop.example.com"],
  ["deploy", "Enter a stack name", "Show plan"],
  ["services/service/service1", "unknown command"],
  ["services/service/service1/spec", "demo_default"],
  ["services/service/service1/history", "customers:0"],
  ["services/service/service0/logs", "upstream failed"],
  ["services/stack/demo", "demo"],
  ["services/stack/demo/history", "customers:0", "Show changes"],
  ["nodes/node/node0", "says this of node"],
  ["nodes/node/node0/load", "Busiest tasks"],
  ["problems/task/retry", "says this of task"],
  ["nodes/task/task000000/shell", "app$", "Start shell"],
  ["services/service/service1", "Surplus tasks", "Scale …"],
  ["services/stack/demo/history", "1 to update", "Roll back to 1 …"],
];

describe.skipIf(!found)("axe finds nothing, and nothing sticks out sideways", () => {
  useDashboard();

  test.for([["light", 1280], ["dark", 1280], ["light", 360], ["dark", 360]] as const)("%s, %i pixels wide", { timeout: 600_000 }, async ([colorScheme, width]) => {
    let checked = 0;
    async function check(name: string) {
      if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${colorScheme}-${width}-${String(checked++).padStart(2, "0")}.png` });
      expect.soft(await violations(page), name).toEqual([]);
      const tooWide = await page.locator("html, main, .tab, .scroll, dialog").evaluateAll((all) => all.filter((box) => box.scrollWidth > box.clientWidth + 1).map((box) => box.className || box.tagName));
      expect.soft(tooWide, name).toEqual([]);
    }

    for (const scene of [rollingUpdate, crashLoop, lostNode]) scene(feed);
    feed.tellNode({ ...feed.nodes[1]!, Spec: { Role: "worker", Availability: "drain" } });
    requestLog(feed, 20);
    await show("nodes", { viewport: { width, height: 800 }, colorScheme });
    await see("2 problems");
    for (const [route, text, press] of SCREENS) {
      await go(route);
      if (press) await button(press).click();
      await see(text);
      await check(route);
      if (await button("Cancel").isVisible()) await button("Cancel").click();
    }
    await go("nodes");
    for (const size of ["rows", "dots"]) {
      await page.getByLabel("Size of tasks").selectOption(size);
      await check(size);
    }
  });
});
