// A visit to the running shop. SCREENSHOTS names a directory for a picture of each view.
import { readFileSync } from "node:fs";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { launch, pageWithAxe, violations } from "../../../../tests/web/browser";

const { SHOP_URL, SHOP_SECRETS, SCREENSHOTS } = process.env;

let browser: Browser;
beforeAll(async () => void (browser = await launch()));
afterAll(() => browser.close());

async function screenshot(page: Page, name: string): Promise<void> {
  if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${page.viewportSize()?.width}-${name}.png`, fullPage: true });
}

async function checkLooks(page: Page, name: string): Promise<void> {
  await screenshot(page, name);
  expect(await violations(page)).toEqual([]);
  expect(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth)).toBeLessThanOrEqual(0);
}

async function logIn(page: Page, user: string): Promise<void> {
  await page.getByRole("link", { name: "Log in to order" }).click();
  await page.locator("#username").fill(user);
  await page.locator("#password").fill(readFileSync(`${SHOP_SECRETS}/password_${user}`, "utf8"));
  await screenshot(page, "login");
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Continue" }).click();
  await page.getByRole("banner").getByText(user).waitFor();
}

async function switchUser(page: Page, user: string): Promise<void> {
  await page.getByRole("button", { name: "Log out" }).click();
  await logIn(page, user);
}

test.each([
  { width: 1280, colorScheme: "light" as const },
  { width: 375, colorScheme: "dark" as const },
])("at $width px, a declined order leads to its trace and logs, for its customer and a clerk only", async ({ width, colorScheme }) => {
  const page = await pageWithAxe(browser, { viewport: { width, height: 760 }, colorScheme, baseURL: SHOP_URL });
  await page.goto("/");
  await logIn(page, "ann");

  await page.getByRole("button", { name: "Add Hand grinder" }).click();
  await page.getByLabel("Is declined").check();
  await page.getByLabel("Billing address").fill("<b>1 Main Street</b>");
  await checkLooks(page, "catalogue");
  await page.getByRole("button", { name: "Place order" }).click();
  await page.getByText("cancelled").waitFor();
  expect(await page.locator(".steps b").allTextContents()).toEqual(["Order placed", "Stock reserved", "Payment declined", "Stock released"]);
  await page.getByText("<b>1 Main Street</b>").waitFor();
  await checkLooks(page, "order");
  const order = page.url();

  await page.getByRole("link", { name: "Trace and logs" }).click();
  for (const part of ["Spans", "Logs"]) {
    for (const service of ["gateway", "orders", "inventory", "payments"]) {
      await page.getByLabel(part).locator(`[data-service=${service}]`).first().waitFor();
    }
  }
  await page.getByText("the card was declined").waitFor();
  await checkLooks(page, "trace");
  await page.getByLabel("database statements").check();
  await page.getByText("INSERT reservations").waitFor();

  await switchUser(page, "bob");
  await page.goto(order);
  await page.getByText("no such order").waitFor();

  await switchUser(page, "cleo");
  await page.getByRole("link", { name: "Orders" }).click();
  const listed = page.locator(`a[href="${new URL(order).hash}"]`);
  await listed.waitFor();
  await checkLooks(page, "history");
  await page.getByRole("link", { name: "Sales" }).click();
  // The list of orders has the same words.
  await listed.waitFor({ state: "detached" });
  await page.getByText("× filters").waitFor();
  await checkLooks(page, "sales");
  await page.close();
});
