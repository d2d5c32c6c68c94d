// Views of many days ask for costly numbers only if they are needed.

import { expect, test } from "@playwright/test";
import { TestCluster } from "../support/cluster";
import { Dashboard } from "../support/dashboard";

let cluster: TestCluster;
const send = (weight: number) =>
  cluster.send([{ url: "/a", values: { weight }, dimensions: { author: "Ann", referrer: "blog.example" } }]);

test.beforeAll(async () => {
  // One event stands for millions.
  cluster = await TestCluster.single("--add-measures", "views=sum(weight)");
  await send(3_000_000);
});
test.afterAll(() => cluster.end());

test("linking sites stand in for missing sources", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "&range=30d");
  await expect(dashboard.entry("blog.example")).toBeVisible();
});

test("beyond three million views, the stories of authors are counted on a click", async ({ page }) => {
  const column = page.getByRole("columnheader", { name: "Pages" });
  await Dashboard.open(page, cluster, "&range=30d", "authors");
  await expect(column).toBeVisible();
  await send(1);
  await expect(async () => {
    await page.reload();
    await expect(page.getByRole("button", { name: "Count stories" })).toBeEnabled({ timeout: 2_000 });
  }).toPass();
  await expect(column).toBeHidden();
  await page.getByRole("button", { name: "Count stories" }).click();
  await expect(column).toBeVisible();
});
