// What the browser tests share: one browser per file, and a fresh cluster and page per test.

import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, beforeEach, expect } from "vitest";
import { launch, pageWithAxe } from "../../../tests/web/browser";
import { Feed } from "./feed";

export let feed: Feed;
export let page: Page;
let browser: Browser;
let address: string;
let errors: string[];

/** Also fails any test in which the page throws or breaks its content security policy. */
export function useDashboard(): void {
  beforeAll(async () => void (browser = await launch()));
  afterAll(() => browser?.close());
  beforeEach(async () => {
    errors = [];
    feed = new Feed({ nodes: 3, services: 9, tasks: 22 });
    address = `${await feed.start()}/dashboard/`;
  });
  afterEach(async () => {
    await page?.close();
    await feed.stop();
    expect(errors).toEqual([]);
  });
}

export async function show(route: string, options: BrowserContextOptions = {}): Promise<void> {
  page = await pageWithAxe(browser, { viewport: { width: 1280, height: 800 }, ...options });
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("console", (message) => message.type() === "error" && !message.text().startsWith("Failed to load resource") && errors.push(message.text()));
  await go(route);
  await see("nodes ready");
}

export const go = (route: string) => page.goto(`${address}#/${route}`);
export const see = (text: string | RegExp) => page.getByText(text).filter({ visible: true }).first().waitFor();
export const button = (name: string) => page.getByRole("button", { name, exact: true });
export const link = (name: string) => page.getByRole("link", { name, exact: true });
export const panel = () => page.getByRole("complementary");
export const written = () => feed.writes.map(({ path }) => path);
