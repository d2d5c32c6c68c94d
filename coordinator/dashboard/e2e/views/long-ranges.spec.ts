// Views of many days and millions of views.

import { expect, test } from "@playwright/test";
import { TestCluster } from "../support/cluster";
import { Dashboard } from "../support/dashboard";

const DAY_MS = 86_400_000;

let cluster: TestCluster;
test.beforeAll(async () => {
  // One event stands for millions.
  cluster = await TestCluster.single("--add-measures", "views=sum(weight)", "--accept-late", "40d");
  const view = { url: "/a", dimensions: { author: "Ann", referrer: "blog.example" } };
  await cluster.send([
    { ...view, values: { weight: 3_000_001 }, time: Date.now() - 2 * DAY_MS },
    { ...view, values: { weight: 3 }, time: Date.now() - 35 * DAY_MS },
  ]);
});
test.afterAll(() => cluster.end());

test("linking sites stand in for missing sources", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "&range=30d");
  await expect(dashboard.entry("blog.example")).toBeVisible();
});

test("the pages of authors are counted without a click", async ({ page }) => {
  await Dashboard.open(page, cluster, "&range=30d", "authors");
  await expect(page.getByRole("columnheader").nth(1)).toHaveText("Pages");
  await expect(page.getByTestId("author-row").getByRole("cell").first()).toHaveText("1");
});

test("a trial before the launch is no basis for a comparison", async ({ page }) => {
  for (const view of ["authors", "sites", "traffic"] as const) {
    await Dashboard.open(page, cluster, "&range=30d", view);
    await expect(page.getByRole("main")).toContainText("3,000,001");
    await expect(page.locator(".change"), view).toHaveCount(0);
  }
  await expect(page.getByLabel("Figures")).toContainText("hardly counted four weeks before");
  await expect(page.getByTestId("chart").getByRole("img")).not.toHaveAccessibleName(/second line/);
});
