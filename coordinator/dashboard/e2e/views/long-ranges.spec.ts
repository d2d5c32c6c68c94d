// Views of many days and millions of views.

import { expect, test } from "@playwright/test";
import { TestCluster } from "../support/cluster";
import { Dashboard } from "../support/dashboard";

let cluster: TestCluster;
test.beforeAll(async () => {
  // One event stands for millions.
  cluster = await TestCluster.single("--add-measures", "views=sum(weight)");
  await cluster.send([
    { url: "/a", values: { weight: 3_000_001 }, dimensions: { author: "Ann", referrer: "blog.example" } },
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
