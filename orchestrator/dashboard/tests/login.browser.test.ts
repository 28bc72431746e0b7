// Logging in with a token, and what a deployer is offered.

import { describe, expect, test } from "vitest";
import { found, violations } from "../../../tests/web/browser";
import { button, feed, go, page, see, show, useDashboard } from "./session";

describe.skipIf(!found)("a login", () => {
  useDashboard();

  test("a deployer logs in, gets no admin buttons, and logs out", async () => {
    await show("nodes");
    await button("Rebalance …").waitFor();
    feed.token = "right";
    feed.settings = { ...feed.settings, roles: [{ Role: "deployer", Stacks: ["demo"] }] };
    await page.reload();
    await button("Log in with company").waitFor();
    expect(await violations(page)).toEqual([]);
    for (const [token, result] of [["wrong", "Unknown token."], ["right", "nodes ready"]] as const) {
      await page.getByLabel("Or use a token").fill(token);
      await button("Log in").click();
      await see(result);
    }
    expect(await button("Rebalance …").count()).toBe(0);
    await go("services/stack/demo/file");
    await button("Edit").waitFor();
    await button("Log out").click();
    await see("Log in to swarmctl");
  });
});
