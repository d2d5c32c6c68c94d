// The Check view, with a real edge and the tracker in a browser.

import { type Browser, expect, test } from "@playwright/test";
import { SITE, TestCluster } from "../support/cluster";
import { useAssets } from "../support/dashboard";
import { HOME, NewsSite } from "../support/news-site";

let cluster: TestCluster;
let edge: string;
let site: NewsSite;
let reader: Browser;
test.beforeAll(async () => {
  cluster = await TestCluster.single("--shards", "8");
  edge = await cluster.startEdge();
  site = await NewsSite.start(edge, cluster.url("/"));
  reader = await site.launchBrowser();
});
test.afterAll(async () => {
  await reader?.close();
  site?.end();
  await cluster?.end();
});

test("the check leads from an empty cluster over a mistake to a verdict", async ({ page }) => {
  await useAssets(page);
  await page.goto(cluster.url("/"));
  await page.getByRole("link", { name: "Check the site" }).click();
  await page.getByLabel("Name of the site").fill(SITE);
  await page.keyboard.press("Enter");
  const verdict = page.getByTestId("verdict");
  await expect(verdict).toHaveAttribute("data-verdict", "waiting");

  await fetch(`http://${edge}/v1/collect`, {
    method: "POST",
    body: JSON.stringify({ site: "exampel.com", events: [{ url: HOME }] }),
  });
  await expect(page.locator("[data-finding=other-site]")).toContainText(`data-site="${SITE}"`);
  await expect(verdict).toHaveAttribute("data-verdict", "problems");

  const tab = await reader.newPage();
  await tab.goto(`${HOME}?utm_source=letter`);
  await expect(verdict).toContainText("All is well");
  const view = page.locator("[data-outcome=view]");
  await expect(view).toContainText("starts a visit · letter");
  await view.getByRole("button").click();
  await expect(view).toContainText("The Post");
  await view.getByRole("button").click();

  await tab.goto(`${HOME}2026/12/ferry`);
  await expect(page.locator("[data-finding=no-author]")).toContainText("/2026/12/ferry");
  await expect(verdict).toHaveAttribute("data-verdict", "ok");

  await page.getByRole("button", { name: "Start again" }).click();
  await expect(verdict).toContainText("views 0");
});

test("a browser that asks not to be tracked is told so", async ({ page }) => {
  await useAssets(page);
  await page.setExtraHTTPHeaders({ "sec-gpc": "1" });
  await page.goto(cluster.url(`/?site=${SITE}&view=check`));
  await expect(page.locator("[data-finding=do-not-track]")).toBeVisible();
});
