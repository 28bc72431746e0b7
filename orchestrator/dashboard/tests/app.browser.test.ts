// Running an app from the page: its domains, traffic, file and stored logs.

import { describe, expect, test } from "vitest";
import { found } from "../../../tests/web/browser";
import { button, feed, go, link, page, panel, see, show, useDashboard, written } from "./session";

describe.skipIf(!found)("an app", () => {
  useDashboard();

  test("domains are links, and a route leads to its traffic", async () => {
    await show("services");
    await link("shop.example.com").click({ trial: true });
    await go("routes");
    await link("Traffic of shop.example.com").click();
    expect(await link("shop.example.com").getAttribute("href")).toBe("https://shop.example.com/");
    for (const title of ["Requests", "Errors", "Latency"]) await page.getByRole("img", { name: `${title} over time` }).waitFor();
    await page.getByLabel("Period").selectOption("day");
    await expect.poll(() => feed.reads).toContain("/services/service0/traffic?range=day");
  });

  test("an edit survives a change of tab, and is deployed after its plan", async () => {
    await show("services/stack/demo/file");
    await button("Edit").click();
    await page.getByLabel("compose.yml").fill("services: {}");
    await link("History").click();
    for (const text of ["by ann", "served"]) await see(text);
    await link("File").click();
    await page.getByLabel("TOKEN").fill("t");
    await button("Show plan").click();
    await see("Kept as deployed: secret demo_password");
    expect(feed.writes[0]?.body).toEqual({
      Stack: "demo", Revision: 2, ComposeFiles: ["compose.yml"], Files: { "compose.yml": btoa("services: {}") }, Environment: { TOKEN: "t" },
    });
    feed.refuse = { status: 409, message: "stack demo is no longer at revision 2" };
    await button("Deploy").click();
    await see("Nothing was changed: stack demo is no longer");
    expect(written()).not.toContain("/stacks/demo?prune=0");
    await button("Deploy").click();
    await panel().getByText("9 services").waitFor();
    expect(written().at(-1)).toBe("/stacks/demo?prune=0");
    await link("File").click();
    await button("Edit").waitFor();
  });

  test("the log search pages both ways, names missing nodes and shows markup as text", async () => {
    await show("services/stack/demo/logs");
    await button("Search stored logs").click();
    for (const text of ["<img src=x> on page 0", "Lines are missing from w2"]) await see(text);
    expect(feed.reads.findLast((read) => read.startsWith("/swarm/logs"))).toContain("name=demo&");
    await button("Older").click();
    await see("on page 1");
    expect(await button("Older").isDisabled()).toBe(true);
    await button("Newer").click();
    await see("on page 0");
    await page.getByLabel("Since").fill("soon");
    await button("Search").click();
    await see('"soon" is not a time');
  });

  test("without a leader nothing looks healthy, and the missing managers are named, also after a reload", async () => {
    await show("nodes");
    feed.settings.silentManagers = ["m2", "m3"];
    feed.away = true;
    feed.tellNode(feed.nodes[0]!);
    await see("No answer from m2, m3.");
    expect(await page.locator(".node .badge").getByText(/^(ready|leader)$/).count()).toBe(0);
    await page.reload();
    await see("No answer from m2, m3.");
  });
});
