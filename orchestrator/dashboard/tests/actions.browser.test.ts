// Changes to the cluster: each asks first, and sends what it showed.

import { describe, expect, test } from "vitest";
import { found } from "../../../tests/web/browser";
import { button, feed, go, link, page, panel, see, show, useDashboard, written } from "./session";

describe.skipIf(!found)("actions", () => {
  useDashboard();

  test("scaling checks the number, and tells a refusal from an unknown outcome", async () => {
    await show("services");
    await link("demo_customers").click();
    await button("Scale …").click();
    await page.getByLabel("Replicas").fill("-1");
    await see("Enter a whole number, 0 or more.");
    expect(await button("Scale").isDisabled()).toBe(true);
    await page.getByLabel("Replicas").fill("7");
    await see("demo_db will be down.");
    for (const [status, text] of [[409, "Nothing was changed: no"], [503, "check before you try again: no"]] as const) {
      feed.refuse = { status, message: "no" };
      await button("Scale").click();
      await see(text);
    }
    await button("Scale").click();
    await see("Scaling demo_customers to 7.");
    expect(feed.writes.at(-1)).toMatchObject({ path: "/services/service1/update?version=5", body: { Mode: { Replicated: { Replicas: 7 } } } });
  });

  test("a canary shows its share and is promoted", async () => {
    await show("services/service/service1");
    const service = feed.services[1]!;
    const Automation = { HasCanary: true, Trial: { Percent: 25, Paused: false, Passed: true } };
    feed.tellService({ ...service, Automation, UpdateStatus: { State: "updating" } });
    await see("Canary: 25% of requests, waits for promotion");
    await button("Promote …").click();
    await button("Promote").click();
    await see("Promoted the update of demo_customers.");
    expect(written()).toEqual(["/services/service1/rollout/promote"]);
  });

  test("a restart keeps the full spec, and a rollback shows what it undoes", async () => {
    await show("services/service/service1");
    await button("Restart …").click();
    await button("Restart").click();
    await see("Restarting demo_customers.");
    expect(feed.writes[0]?.body).toMatchObject({ TaskTemplate: { ForceUpdate: 1, Networks: [{ Target: "network1" }] } });
    await button("Roll back …").click();
    await see("Image: swarm-demo/customers:1 → swarm-demo/customers:0");
    await button("Roll back").click();
    await expect.poll(written).toContain("/services/service1/update?version=5&rollback=previous");
  });

  test("a rebalance cannot be confirmed without its plan", async () => {
    await show("nodes");
    feed.refuse = { status: 400, message: "no" };
    await button("Rebalance …").click();
    await see("Cannot make a plan: no");
    expect(await button("Rebalance").isDisabled()).toBe(true);
    await button("Cancel").click();
    await button("Rebalance …").click();
    await see("from m1 to w2");
    await button("Rebalance").click();
    await expect.poll(written).toEqual(["/rebalance?services=&dryRun=1", "/rebalance?services=&dryRun=1", "/rebalance?services="]);
  });

  test("a stack's history shows each change and rolls back after a plan", async () => {
    await show("services/stack/demo/history");
    await button("Show changes").click();
    await see("customers:0 → swarm-demo/customers:1");
    expect(feed.reads).toContain("/stacks/demo/diff?from=1&to=2");
    await button("Roll back to 1 …").click();
    await see("customers:1 → swarm-demo/customers:0");
    await button("Roll back").click();
    await expect.poll(written).toEqual(["/stacks/demo/rollback?to=1&dryRun=1", "/stacks/demo/rollback?to=1"]);
  });

  test("a deploy shows mistakes, keeps its form, and deploys what was planned", async () => {
    await show("deploy");
    await page.getByLabel("Stack name").fill("demo");
    await page.getByLabel("Add files").setInputFiles(["a.txt", "compose.yml"].map((name) => ({ name, mimeType: "text/plain", buffer: Buffer.from("é") })));
    await page.getByLabel("Path of file 2").fill("conf/a.txt");
    await page.getByLabel("Variables").fill("TAG=2");
    await page.getByLabel("Remove services").check();
    await page.getByLabel("Also remove").check();
    feed.refuse = { status: 400, message: "compose.yml:3:5: unknown key" };
    await button("Show plan").click();
    await see("compose.yml:3:5");
    await go("services");
    await link("Deploy a stack …").click();
    await button("Show plan").click();
    for (const text of ["container_name is ignored", "replaces 2 tasks", "customers:1 → swarm-demo/customers:2"]) await see(text);
    expect(feed.writes[1]?.body).toEqual({ Stack: "demo", ComposeFiles: ["compose.yml"], Files: { "compose.yml": "w6k=", "conf/a.txt": "w6k=" }, Environment: { TAG: "2" } });
    expect(written().slice(2)).toEqual(["/stacks/demo?prune=all&dryRun=1"]);
    await button("Deploy").click();
    await panel().getByText("9 services").waitFor();
    expect(feed.writes[3]).toEqual({ path: "/stacks/demo?prune=all", body: feed.writes[2]?.body });
  });

  test("a shell loads on demand, passes on keys and its size, and ends with its tab", async () => {
    await show("nodes/task/task000000/shell");
    const hasTerminal = () => page.evaluate(() => performance.getEntriesByType("resource").some(({ name }) => name.includes("terminal")));
    await page.getByLabel("Program").fill("/bin/ash");
    expect(await hasTerminal()).toBe(false);
    await button("Start shell").click();
    await see("app$");
    expect(await hasTerminal()).toBe(true);
    expect(feed.shells.url).toMatch(/^\/tasks\/task000000\/shell\?command=%2Fbin%2Fash&cols=\d+&rows=\d+$/);
    for (const key of ["l", "s", "Tab", "Escape"]) await page.keyboard.press(key);
    await expect.poll(() => feed.shells.typed).toBe("ls\t\x1b");
    const { Cols } = feed.shells.size;
    await page.setViewportSize({ width: 900, height: 800 });
    await expect.poll(() => feed.shells.size.Cols).toBeLessThan(Cols);
    await page.keyboard.press("Control+d");
    await see("The shell exited with code 3.");
    await button("Start shell").click();
    await see("Connected.");
    await page.keyboard.press("Shift+Tab");
    await page.keyboard.press("Escape");
    await expect.poll(() => feed.shells.open.size).toBe(0);
  });
});
