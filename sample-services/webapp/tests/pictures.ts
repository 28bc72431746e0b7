// The screenshot of the shop, in the middle of an update of its customers service. Run by `make pictures`.

import { onTestFinished, test } from "vitest";
import { launch, picture } from "../../../tests/web/browser";
import { Shop } from "./shop";

test("shop", async () => {
  const shop = new Shop();
  shop.documents.Customers?.push({ id: "1", name: "Ada Lovelace", address: "12 St James's Square, London" }, { id: "2", name: "Grace Hopper", address: "1 Loop Lane, Arlington" });
  shop.documents.Products?.push({ id: "3", name: "Punched cards" }, { id: "4", name: "Vacuum tube" });
  shop.documents.Invoices?.push({ id: "5", customerId: "1", productId: "3", quantity: 40, issuedAt: "2025-03-04T10:15:00Z" });
  const browser = await launch();
  onTestFinished(() => browser.close().then(() => shop.stop()));
  const page = await browser.newPage({ viewport: { width: 1200, height: 680 } });
  await page.goto(await shop.start());
  const answers = page.locator("#customers .trail i");
  await answers.nth(3).waitFor();
  shop.version = "2";
  await answers.nth(6).waitFor();
  await picture(page, "shop");
});
