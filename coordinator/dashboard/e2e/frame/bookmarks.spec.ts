// Bookmarks in a browser. unit/bookmarks.spec.ts has all their parameters.

import { expect, test } from "@playwright/test";
import { SITE, TestCluster } from "../support/cluster";
import { useAssets } from "../support/dashboard";

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await TestCluster.single(
    "--add-dimensions",
    "plan,region,language,currency,loyalty",
    "--add-measures",
    "revenue_cents=sum(revenue_cents, purchase)",
  );
  const dimensions = {
    section: "News",
    author: "Ann",
    published_at: new Date().toISOString(),
    country: "DE",
    status: "200",
    request: "page",
    currency: "points",
    loyalty: "gold",
  };
  await cluster.send([
    { url: "/a", visitor: "ann", dimensions, values: { visit_start: 1, visit_view: 1, engaged_ms: 9_000 } },
  ]);
});
test.afterAll(() => cluster.end());

test("a browser shows the lists and orders of bookmarks", async ({ page }) => {
  await useAssets(page);
  const row = (dimension: string, value: string) =>
    page.locator(`[data-dimension="${dimension}"][data-value="${value}"]`);
  const tab = (name: RegExp) => page.getByRole("button", { name, pressed: true });
  for (const [bookmark, shown] of [
    [
      "panel.devices=status&panel.content=currency&panel.pages=rising&panel.visits=exit",
      [row("status", "200"), row("currency", "points"), tab(/rising/i), tab(/exit/i)],
    ],
    ["view=url&url=/a&panel.devices=request", [row("request", "page")]],
    [
      "view=authors&panel.authors=section&panel.order=visitors",
      [tab(/sections/i), page.locator("[aria-sort=ascending]", { hasText: "Visitors" })],
    ],
    ["panel.now.side=country&panel.now.pages=pages", [row("country", "DE"), tab(/all pages/i)]],
  ] as const) {
    await page.goto(cluster.url(`/?site=${SITE}&${bookmark}`));
    for (const part of shown) await expect(part, bookmark).toBeVisible();
  }
});
