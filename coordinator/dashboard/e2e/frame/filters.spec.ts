// Filters: set by a click, stored in the address, and removed by Back.

import { expect, test } from "@playwright/test";
import { Dashboard, choose } from "../support/dashboard";
import { TestCluster } from "../support/cluster";

let cluster: TestCluster;

test.beforeAll(async () => {
  cluster = await TestCluster.single();
  // /a: 6 views, 4 from DE, 3 with referrer news.example. /b: 3 views from FR, with referrer search.example.
  const a = Array.from({ length: 6 }, (_, n) => ({
    url: "/a",
    visitor: `a${n}`,
    dimensions: { country: n < 4 ? "DE" : "FR", referrer: n < 3 ? "news.example" : "search.example", device: "mobile" },
  }));
  const b = Array.from({ length: 3 }, (_, n) => ({
    url: "/b",
    visitor: `b${n}`,
    dimensions: { country: "FR", referrer: "search.example", device: "desktop" },
  }));
  await cluster.send([...a, ...b]);
});
test.afterAll(() => cluster.end());

test("a click on a referrer or country filters by it, and the address bar keeps it", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  await expect(dashboard.viewsOf("/a")).toHaveText("6");

  await dashboard.entry("news.example").click();
  await expect(dashboard.chip("news.example")).toBeVisible();
  await expect(page).toHaveURL(/referrer.*news\.example/);
  await expect(dashboard.viewsOf("/a")).toHaveText("3");
  await expect(dashboard.viewsOf("/b")).toHaveCount(0);

  // Equivalent to opening a shared link.
  await page.reload();
  await expect(dashboard.viewsOf("/a")).toHaveText("3");

  await page.goBack();
  await expect(dashboard.chip("news.example")).toHaveCount(0);
  await expect(dashboard.total()).toHaveText("9");
  await expect(dashboard.viewsOf("/a")).toHaveText("6");
  await dashboard.entry("DE").click();
  await expect(dashboard.viewsOf("/a")).toHaveText("4");
  await expect(dashboard.viewsOf("/b")).toHaveCount(0);
});

test("a URL can be a filter, and its chip removes the filter", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  await expect(dashboard.total()).toHaveText("9");
  await page.getByRole("button", { name: "Filter by /b" }).click();
  await expect(page).toHaveURL(/where\.url=\/b/);
  await expect(dashboard.total()).toHaveText("3");
  await dashboard.chip("/b").click();
  await expect(dashboard.chip("/b")).toHaveCount(0);
  await expect(dashboard.total()).toHaveText("9");
});

test("a URL has a page of its own, and Back returns", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  await dashboard.mark();
  await dashboard.openUrl("/b");
  await dashboard.expectUrlView("/b");
  await page.goBack();
  await expect(dashboard.viewsOf("/a")).toHaveText("6");
  await dashboard.expectMarked();
});

test("a filter can say is not and contains", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  for (const [dimension, operator, value, views] of [
    ["Country", "is not", "Germany", "5"],
    ["Page", "contains", "a", "2"],
  ] as const) {
    await page.getByRole("button", { name: "Filter", exact: true }).click();
    await choose(page.getByTestId("filter-dimension"), new RegExp(`^${dimension}$`));
    await expect(page.locator("datalist option")).toHaveCount(2);
    await choose(page.getByTestId("filter-operator"), operator);
    await page.getByLabel("Value").fill(value);
    await page.getByRole("button", { name: "Apply" }).click();
    await expect(dashboard.total()).toHaveText(views);
  }
  await page.reload();
  await expect(page.getByTestId("chip")).toContainText(["Country is not Germany", "Page contains a"]);
  await dashboard.chip("DE").click();
  await expect(dashboard.total()).toHaveText("6");
});
