// Odd texts in the address, the browser and events neither blank a view nor widen it.

import { expect, test } from "@playwright/test";
import { SITE, type TestCluster } from "../support/cluster";
import { Dashboard, useAssets } from "../support/dashboard";
import { startNewsroom } from "../support/newsroom";

const NAMED = [
  "title",
  "author",
  "section",
  "tag",
  "source",
  "channel",
  "campaign",
  "referrer",
  "country",
  "city",
  "device",
  "browser",
  "published_at",
  "visit_source",
  "previous_url",
  "currency",
];

let cluster: TestCluster;

test.beforeAll(async () => {
  cluster = await startNewsroom();
  for (const text of ["W".repeat(1_000), "W".repeat(1_000), "X".repeat(200), "constructor", "__proto__"]) {
    const view = {
      url: "/page/1",
      visitor: text.slice(0, 9),
      dimensions: {
        ...Object.fromEntries(NAMED.map((name) => [name, text])),
        visit_story: "/page/1",
        visit_entry: "/page/1",
      },
    };
    await cluster.send([view, { ...view, kind: "subscribe", values: { revenue_cents: 1 } }]);
  }
});
test.afterAll(() => cluster.end());

test("names that every object has are ordinary texts in the address", async ({ page }) => {
  const errors: Error[] = [];
  page.on("pageerror", (error) => errors.push(error));
  await useAssets(page);
  for (const query of ["where.constructor=x", "where.__proto__=x&view=goals", "site=constructor"]) {
    await page.goto(cluster.url(`/?${query}&site=${SITE}`));
    await expect(page.getByRole("link", { name: "Goals" }), query).toBeVisible();
    await expect(page.locator("main"), query).not.toContainText(/Loading|native code/);
    expect(errors, query).toEqual([]);
  }
});

test("charts appear in a browser with an invalid language", async ({ page }) => {
  await page.addInitScript(() => Object.defineProperty(navigator, "language", { value: "en-US@posix" }));
  await (await Dashboard.open(page, cluster)).settled();
});

for (const view of ["goals", "url"] as const) {
  test(`long values do not widen the view ${view}`, async ({ page }) => {
    await Dashboard.open(page, cluster, "", view);
    await expect(page.locator("main")).toContainText("WWWWW");
    if (view === "goals")
      await expect(page.getByTestId("total-revenue")).toContainText("€59.40 + ¥990 + 0.05 (invalid currency)");
    else await expect(page.locator(".byline").first()).toContainText("WWWWW");
    for (const width of [1_440, 390]) {
      await page.setViewportSize({ width, height: 900 });
      await expect.poll(() => page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(width);
    }
  });
}
