// An editor's eight questions, each answered within two clicks from the first screen of a small laptop.

import { gzipSync } from "node:zlib";
import { expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import type { TestCluster } from "../support/cluster";
import { useAssets } from "../support/dashboard";
import { startNewsroom } from "../support/newsroom";

const FIRST_PAINT_BYTES = 125_000;

test.use({ viewport: { width: 1280, height: 720 } });

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await startNewsroom();
});
test.afterAll(() => cluster.end());
test.beforeEach(async ({ page }) => {
  await useAssets(page);
  await page.goto(cluster.url("/"));
});
test.afterEach(async ({ page }) => {
  await expect(page.locator(".is-old")).toHaveCount(0);
  await expectAccessible(page);
});

test("what is read now, and is it a good day", async ({ page }) => {
  const stories = page.getByTestId("story");
  await expect(stories).toHaveText([
    "60Bridge closesAnn Lee · News · 1 h agoFacebook1 min 34 s▲ 3 ×",
    "20Where the budget goesAnn Lee, Bo Chen · Politics · 1 h agoGoogle46 sAs usual",
    "8Derby ends levelCy Diaz · Sport · 1 h agoNewsletter–▼ Weaker",
  ]);
  await expect(page.getByRole("region", { name: "Reading now" })).toContainText("889% subscribers9% loyal");
  await expect(page.getByTestId("minutes").locator('[data-views="88"]')).toHaveCount(1);
  await expect(page.getByTestId("minutes").locator('[data-views="0"]')).toHaveCount(29);
  await expect(page.getByTestId("usual")).toContainText(/Better than usual315 views until .*Usual by then: 66 to 146/);
  for (const part of [stories.last(), page.getByTestId("minutes"), page.getByTestId("usual")])
    await expect(part).toBeInViewport({ ratio: 1 });

  // These are all scripts of the finished screen, which includes those that follow the first paint.
  const scripts = await page.evaluate(() => {
    const names = performance.getEntriesByType("resource").map(({ name }) => name);
    return Promise.all(names.filter((name) => name.endsWith(".js")).map(async (name) => (await fetch(name)).text()));
  });
  const bytes = scripts.reduce((sum, script) => sum + gzipSync(script).length, 0);
  console.log(`scripts of the first screen: ${bytes} bytes compressed`);
  expect(bytes).toBeGreaterThan(FIRST_PAINT_BYTES / 10);
  expect(bytes).toBeLessThan(FIRST_PAINT_BYTES);
});

test("what do loyal readers read", async ({ page }) => {
  await page.getByTestId("readers").click();
  await page.getByRole("button", { name: "Loyal Came on at least 5 of the last 14 days" }).click();
  await expect(page.getByTestId("story").getByRole("link")).toHaveText(["Derby ends level"]);
  await expect(page.getByTestId("active")).toHaveText("8");
  // Earlier weeks do not say who was loyal, which is not the same as having no loyal readers.
  await expect(page.getByTestId("usual")).toContainText("There is no usual yet");
});

test("which story won the most subscribers this week, and where do they come from", async ({ page }) => {
  await page.getByRole("link", { name: "Goals" }).click();
  await page.getByRole("button", { name: "This week" }).click();
  await expect(page.getByRole("heading", { name: "Conversions, this week" })).toBeVisible();
  const stories = page.getByTestId("goal-visit_story");
  await expect(stories.getByRole("rowheader")).toHaveText([
    /^Where the budget goesAnn Lee, Bo Chen · Politics/,
    /^Bridge closes/,
    "No story",
  ]);
  await expect(stories.getByTestId("conversions")).toHaveText(["4", "2", "1"]);
  const sources = page.getByTestId("goal-visit_source");
  await expect(sources.getByRole("rowheader")).toHaveText(["Google", "Facebook", "Direct or unknown", "Newsletter"]);
  for (const card of [stories, sources])
    await expect(card.getByTestId("goal-row").first()).toBeInViewport({ ratio: 1 });
});

test("how did one author do", async ({ page }) => {
  await page.getByRole("link", { name: "Authors" }).click();
  await expect(page.getByRole("columnheader").last()).toHaveText("Subscriptions");
  await expect(page.getByRole("row", { name: "Ann Lee" }).getByRole("cell").last()).toHaveText("6");
  await page.getByRole("link", { name: "Ann Lee" }).click();
  await expect(page.getByTestId("total-conversions")).toHaveText("6");
  await expect(page.getByTestId("url-row").last()).toContainText("Ann Lee, Bo Chen · Politics · 1 h ago");
  for (const part of ["total-views", "chart", "url-row"])
    await expect(page.getByTestId(part).last()).toBeInViewport({ ratio: 1 });
  await expect(page.getByTestId("total-views")).toHaveText("80");
  await expect(page.getByTestId("url-row").getByRole("link")).toHaveText(["Bridge closes", "Where the budget goes"]);
});

test("how far is this story read, and whom did it win", async ({ page }) => {
  await page.getByRole("link", { name: "Bridge closes" }).click();
  await expect(page.getByLabel("Figures")).toContainText("Read depth70%Subscriptions2");
  await expect(page.getByLabel("Figures")).toBeInViewport({ ratio: 1 });
  await expect(page.getByTestId("depth")).toContainText("100% stop in the third quarter");
  await expect(page.getByTestId("onward")).toHaveText("13% went on to another story");
  await expect(page.getByTestId("won").getByRole("listitem")).toHaveText(["Facebook2"]);
});
