// The map, names of places, and the icons of values.

import { type Page, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { type Event, SITE, TestCluster } from "../support/cluster";
import { useAssets } from "../support/dashboard";

let cluster: TestCluster;

function views(count: number, dimensions: Record<string, string>): Event[] {
  return Array.from({ length: count }, () => ({ url: "/a", visitor: JSON.stringify(dimensions), dimensions }));
}

test.beforeAll(async () => {
  cluster = await TestCluster.single("--shards", "2");
  await cluster.send([
    ...views(9, { country: "US", subdivision: "US-CA", city: "Fresno", device: "desktop", source: "Google" }),
    ...views(4, { country: "BR", subdivision: "BR-SP", city: "Santos", device: "mobile", source: "constructor" }),
    ...views(1, { country: "SG", device: "tablet" }),
  ]);
});
test.afterAll(() => cluster.end());

async function open(page: Page, query: string): Promise<void> {
  await useAssets(page);
  await page.goto(cluster.url(`/?site=${SITE}&${query}`));
}

function names(page: Page, dimension: string) {
  return page.getByTestId(`table-${dimension}`).locator(".entry-name");
}

function entry(page: Page, value: string) {
  return page.locator(`[data-testid="entry"][data-value="${value}"]`);
}

test("a click on the map shows the subdivisions and cities of a country, live", async ({ page }) => {
  await open(page, "view=traffic&panel.places=map");
  await expect(names(page, "subdivision")).toHaveText(["California, United States", "São Paulo, Brazil", "Unknown"]);
  await expect(page.locator("[data-country][style*=accent]")).toHaveCount(3);
  await expect(page.locator(".world")).toBeInViewport();
  await expectAccessible(page);
  const brazil = page.locator("[data-country=BR]");
  await brazil.click();
  await expect(names(page, "city")).toHaveText(["Santos"]);
  await expect(page.getByTestId("pointed")).toHaveText("Brazil 4 views");
  await cluster.send(views(1, { country: "BR", subdivision: "BR-PE", city: "Recife" }));
  await expect(names(page, "city")).toHaveText(["Santos", "Recife"]);
  await page.getByTestId("chart").getByRole("button", { name: "Visitors" }).click();
  await expect(page.getByTestId("pointed")).toHaveText("Brazil 2 visitors");
  await entry(page, "Santos").click();
  await brazil.click();
  await expect(names(page, "country")).toHaveCount(3);
});

test("the map loads only with its tab, follows filters and range, and has no empty cards beside it", async ({
  page,
}) => {
  const requested: string[] = [];
  page.on("request", (request) => requested.push(request.url()));
  await open(page, "view=traffic");
  await entry(page, "tablet").click();
  await expect(names(page, "country")).toHaveText(["Singapore"]);
  expect(requested.join()).not.toMatch(/assets\/(world|subdivisions|places)-/);

  await page.getByRole("button", { name: "Map" }).click();
  const shaded = page.locator("[data-country][style*=accent]");
  await expect(shaded).toHaveAttribute("data-country", "SG");
  await expect(page.getByTestId(/table-(subdivision|city)/)).toHaveCount(0);
  expect(requested.join()).toMatch(/assets\/world-/);
  expect(requested.filter((url) => !url.startsWith(cluster.url("/")))).toEqual([]);

  await open(
    page,
    `view=traffic&panel.places=map&range=${Array(2)
      .fill(new Date(Date.now() - 3 * 86_400_000).toISOString().slice(0, 10))
      .join("..")}`,
  );
  await expect(page.getByTestId("table-country")).toContainText("Nothing was counted");
  await expect(shaded).toHaveCount(0);
});

test("the lists work if the map and the names cannot be loaded", async ({ page }) => {
  await useAssets(page);
  await page.route(/assets\/.*\.json/, (route) => route.abort());
  await page.goto(cluster.url(`/?site=${SITE}&view=traffic&panel.places=map`));
  await expect(page.getByText("The map cannot be loaded")).toBeVisible();
  await entry(page, "US").press("Enter");
  await expect(names(page, "subdivision")).toHaveText(["CA, United States"]);
});

test("icons add no text, and flags bring their own font", async ({ page }) => {
  await open(page, "view=traffic");
  for (const value of ["Google", "mobile"]) await expect(entry(page, value).locator("svg.value-icon")).toBeVisible();
  await expect(entry(page, "constructor").locator(".value-icon")).toHaveAttribute("data-initial", "c");
  await expect(entry(page, "US").locator(".value-icon")).toHaveAttribute("data-flag", "🇺🇸");
  expect((await page.locator(".value-icon").allTextContents()).join("")).toBe("");
  await expect
    .poll(() => page.evaluate(() => [...document.fonts].find(({ family }) => family === "Flags")?.status))
    .toBe("loaded");
});
