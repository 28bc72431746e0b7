// What a user sees of a simulated cluster, in a real browser.

import { describe, expect, test } from "vitest";
import { found } from "../../../tests/web/browser";
import { crashLoop, lostNode, report, rollingUpdate } from "./scenes";
import { button, feed, go, link, page, panel, see, show, useDashboard } from "./session";

describe.skipIf(!found)("the dashboard", () => {
  useDashboard();

  test("shows every node with its tasks and changes with the cluster", async () => {
    await show("nodes");
    await expect.poll(() => page.locator("button.task").count()).toBe(22);
    const task = feed.tasks[0]!;
    feed.tellTask({ ...task, Status: { ...task.Status, State: "failed", Err: "task: non-zero exit (3)" } });
    await page.locator("button.task.failed").getByText("task: non-zero exit (3)").waitFor();
    await see("21 of 22 tasks running");
    feed.tell([{ Kind: "task", ID: task.ID, Action: "remove" }]);
    await page.locator("button.task.failed").waitFor({ state: "detached" });
  });

  test("a lost host turns the dot red and puts its remedy on top", async () => {
    await show("services");
    await expect.poll(() => page.title()).toBe("demo · Healthy · swarmctl");
    lostNode(feed);
    await page.locator(".health.critical").waitFor();
    expect(await page.locator(".problems code").textContent()).toBe("systemctl status swarmctl-agent");
    await link("Details of w2").click();
    await panel().getByText("Down").waitFor();
  });

  test("a crash loop shows its exit code, count, next try and last log lines", async () => {
    await show("problems");
    await see("Everything is running.");
    crashLoop(feed);
    await see(/Crashing: exit code 2, 8 times; next try in \d+ s/);
    await see('unknown command "serv"');
  });

  test("the keyboard alone leads to a task and back", async () => {
    await show("nodes");
    const focused = () => page.evaluate(() => document.activeElement?.querySelector(".name")?.textContent);
    await page.locator("button.task").first().press("ArrowDown");
    await expect.poll(focused).toBe("demo_api-gateway.4");
    await page.keyboard.press("Enter");
    await see("says this of task");
    await page.keyboard.press("Escape");
    await panel().waitFor({ state: "detached" });
    expect(await focused()).toBe("demo_api-gateway.4");
  });

  test("progress and the open panel stay in view across views", async () => {
    rollingUpdate(feed);
    await show("services/service/service0");
    await link("Nodes").click();
    await page.getByRole("article", { name: "node m1" }).waitFor();
    for (const place of [panel(), page.getByRole("region", { name: "In progress" })]) await place.getByText("Updating: 2 of 6 tasks done").waitFor();
  });

  test("a folded stack stays folded after a reload, and a filter looks inside it", async () => {
    await show("services");
    expect(await link(":80").getAttribute("href")).toBe("http://10.0.0.1:80/");
    await page.locator(".service").getByRole("img", { name: "CPU: 0.4 cores of 1 core" }).first().waitFor();
    await button("Services of demo").click();
    await page.reload();
    await see("22/22");
    expect(await page.locator(".service").count()).toBe(0);
    await page.getByRole("searchbox").fill("webapp");
    await link("demo_webapp").waitFor();
  });

  test("load is shown as bars and charts, for an hour or a day", async () => {
    await show("nodes");
    await page.getByRole("img", { name: "CPU: 1.6 cores of 4 cores, 2 cores reserved" }).waitFor();
    for (const object of ["node/node0", "service/service1", "task/task000000"]) {
      await go(`nodes/${object}/load`);
      await expect.poll(() => feed.reads).toContain(`/usage/${object}?range=hour`);
      await panel().getByRole("img", { name: /^Memory: .* reserved/ }).waitFor();
      await page.getByLabel("Period").selectOption("day");
      await page.getByRole("img", { name: "Network over time" }).waitFor();
      expect(feed.reads).toContain(`/usage/${object}?range=day`);
    }
  });

  test("load is requested only for the nodes on the screen", async () => {
    for (let n = 3; n < 1_000; n += 1) feed.nodes.push({ ...feed.nodes[1]!, ID: `node${n}`, Description: { ...feed.nodes[1]!.Description, Hostname: `w${n}` } });
    await show("nodes");
    await page.locator(".meter").first().waitFor();
    await page.getByRole("region", { name: "Nodes" }).evaluate((box) => (box.scrollTop = box.scrollHeight));
    await page.getByRole("article", { name: "node w999" }).locator(".meter").first().waitFor();
    expect(feed.reads.join()).not.toContain("node500");
  });

  test("resources lead to the spec of the service that uses them, which names variables without their values", async () => {
    await show("nodes");
    for (const [view, name] of Object.entries({ secrets: "demo_password", configs: "demo_site", networks: "10.1.0.0/24", volumes: "demo_data" })) {
      await go(view);
      await page.getByRole("row", { name }).getByText("demo_customers", { exact: true }).waitFor();
    }
    await link("demo_customers").click();
    await see("DATABASE_PASSWORD");
    expect(await page.content()).not.toContain("hunter2");
  });

  test("volumes show their node, size, users and last use", async () => {
    await show("volumes");
    await page.getByRole("row", { name: /demo_data.*w1 1\.5 GiB demo_customers now/ }).waitFor();
    await page.getByRole("row", { name: /uploads.*untracked w1 unknown/ }).waitFor();
    await page.getByRole("row", { name: /Its node was removed.*volume forget --node w7.*unknown.*ago/ }).waitFor();
    await page.getByRole("combobox", { name: "Node" }).selectOption("node0");
    await see("No volumes found.");
  });

  test("volumes come from the engines while the cluster tracks none", async () => {
    feed.unknown = /^\/cluster-volumes/;
    await show("volumes");
    await page.getByRole("row", { name: /demo_data.*untracked w1/ }).waitFor();
  });

  test("events are live, survive a break, and reach back beyond one page", async () => {
    feed.tellEvent({ Name: "w9", Level: "error", Message: "went down last night" }, 30_000);
    for (let n = 2_100; n > 0; n -= 1) feed.tellEvent({ Name: `web.${n}`, Message: "started" }, n);
    await show("events");
    await see("web.1 started");
    feed.cut();
    rollingUpdate(feed);
    await see("by ann");
    expect(await page.getByText("web.1", { exact: true }).count()).toBe(1);
    await page.getByRole("searchbox").fill("night");
    await button("Show earlier events").click();
    await see("went down last night");
  });

  test("a broken connection is reported and mended", async () => {
    await show("nodes");
    feed.away = true;
    feed.cut();
    await see("Not live: The swarm does not have a leader.");
    await page.locator(".health.critical").getByText("No leader").waitFor();
    feed.away = false;
    await page.getByRole("alert").waitFor({ state: "detached" });
    crashLoop(feed);
    await see("21 of 22 tasks running");
  });

  test("older managers cost one sentence per missing feature", async () => {
    feed.unknown = /^\/(status|usage|history)/;
    await show("events/node/node0/load");
    for (const what of ["the cluster's health", "events", "usage figures"]) await see(`You will see ${what} here once the managers are upgraded.`);
    await see("Health unknown");
  });

  test("a read-only user can read everything and is offered no change", async () => {
    feed.settings.readOnly = true;
    await show("nodes");
    for (const [route, text] of Object.entries({
      "services/service/service1": "says this of service", "nodes/node/node1": "says this of node", "nodes/task/task000000/shell": "says this of task",
      "services/service/service1/history": "customers:0", "services/stack/demo/history": "Revision 1", deploy: "not available",
    })) {
      await go(route);
      await see(text);
      expect(await page.locator("a, button").filter({ hasText: /…|Shell/ }).count(), route).toBe(0);
    }
  });

  test("the public page asks only for what it may", async () => {
    feed.settings = { api: "../", readOnly: true, logs: false, details: false };
    crashLoop(feed);
    await show("secrets/service/service1/spec");
    await see("Crashing");
    await see("says this of service");
    expect(await panel().locator("nav a").allTextContents()).toEqual(["Overview", "Load", "Events"]);
    expect(feed.reads.filter((path) => !/^\/(watch|status|explain|usage|history)/.test(path))).toEqual([]);
  });

  test("markup in names, problems, events and logs stays text", async () => {
    const text = "<u>a/b?</u>";
    report(feed, { Severity: "warning", Kind: "cluster", ID: "", Name: text, Summary: `problem ${text}`, Remedy: `\`${text}\`` });
    feed.tellEvent({ Name: text, Message: `event ${text}` });
    feed.logs.write("task000000", `log ${text}`);
    await show(`events/stack/${encodeURIComponent(text)}/logs`);
    for (const place of ["problem", "event", "log"]) await see(`${place} ${text}`);
    expect(await page.locator("u").count()).toBe(0);
  });
});
