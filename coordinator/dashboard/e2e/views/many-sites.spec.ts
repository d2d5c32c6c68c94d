// With more sites than rows, Sites shows right numbers for the largest ones and says that there are more.

import { readFileSync } from "node:fs";
import { type Locator, type Page, expect, test } from "@playwright/test";
import { type Event, TestCluster } from "../support/cluster";
import { useAssets } from "../support/dashboard";
import { AT_NOON, localDate } from "../support/noon";

const DAY_MS = 86_400_000;
const WEEK = `${localDate(7)}..${localDate(1)}`;
/** Has the most views of the week, but the fewest yesterday and the fewest readers now. */
const LARGE = "large.example";
/** Has the same own views, and imported days before them. */
const IMPORTED = "imported.example";
/** Has no view since the week before. */
const RESTED = "rested.example";
/** Has only an imported day, in the week before. */
const MOVED = "moved.example";
/** Is large only by the views of today, which a trend leaves out. */
const BUSY_TODAY = "busy.example";
const OTHERS = Array.from({ length: 350 }, (_, n) => `other-${n}.example`);

let cluster: TestCluster;

function views(site: string, daysAgo: number, count: number, country = "DE"): Event[] {
  const time = Date.now() - daysAgo * DAY_MS;
  return Array.from({ length: count }, (_, n) => ({ site, url: "/", visitor: `v${n}`, time, dimensions: { country } }));
}

function importedDay(site: string, daysAgo: number, imported_views: number): Event {
  return { site, url: "/", kind: "imported", time: Date.now() - daysAgo * DAY_MS, values: { imported_views } };
}

function row(page: Page, site: string): Locator {
  return page.locator(`[data-site="${site}"]`);
}

test.beforeAll(async () => {
  // On a busy machine, a debug build needs more than the default time for the goals of all sites.
  cluster = await TestCluster.single(...AT_NOON, "--accept-late", "30d", "--query-timeout", "1min");
  await cluster.send([
    ...OTHERS.flatMap((site) => [12, 8, 5, 1, 0].flatMap((daysAgo) => views(site, daysAgo, 2))),
    ...[LARGE, IMPORTED].flatMap((site) => [...views(site, 3, 20), ...views(site, 1, 1), ...views(site, 0, 1)]),
    ...views(LARGE, 13, 7),
    ...views(BUSY_TODAY, 8, 2),
    ...views(BUSY_TODAY, 1, 1),
    ...views(BUSY_TODAY, 0, 9),
    importedDay(IMPORTED, 5, 30),
    importedDay(IMPORTED, 12, 10),
    importedDay(IMPORTED, 11, 7),
    ...views(RESTED, 10, 4),
    importedDay(MOVED, 10, 9),
  ]);
});
test.afterAll(() => cluster.end());
test.beforeEach(({ page }) => useAssets(page));

test("Sites has no row for a site beyond its limit, and tells how to reach that site", async ({ page }) => {
  await page.goto(cluster.url(`/?view=sites&range=${WEEK}`));
  await expect(row(page, LARGE).getByTestId("views")).toHaveText("21");
  await expect.soft(page.getByTestId("views").filter({ hasText: /^0$/ })).toHaveCount(0);
  await expect.soft(page.getByTestId("site-row")).toHaveCount(300);
  await expect(page.getByTestId("untold")).toContainText("55 more sites");

  const saving = page.waitForEvent("download");
  await page.getByLabel("Export Sites", { exact: true }).click();
  await page.getByRole("button", { name: "Save all rows as CSV" }).click();
  const file = readFileSync(await (await saving).path(), "utf8");
  expect(file.match(/other-\d+\.example,4,/g)).toHaveLength(OTHERS.length);
  expect(file).toContain(`${IMPORTED},21,20,30`);

  await page.goto(cluster.url(`/?view=sites&range=${WEEK}&where.country=DE`));
  await expect(page.getByTestId("untold")).toContainText("55 more sites");
  await expect(page.getByTestId("untold")).toContainText("Imported days are not included here.");
});

test("the top story of a site is not its homepage or a section, in any range", async ({ page }) => {
  const few = await TestCluster.single(...AT_NOON);
  const read = (site: string, url: string, count: number, dimensions: Record<string, string>): Event[] =>
    views(site, 0, count).map((view) => ({ ...view, url, dimensions }));
  try {
    await few.send([
      ...read("paper.example", "/", 9, { title: "Paper" }),
      ...read("paper.example", "/sport", 7, { title: "Sport" }),
      ...read("paper.example", "/derby", 5, { title: "Derby", published_at: "2026-01-01" }),
      ...read("paper.example", "/storm", 3, { title: "Storm", published_at: "2026-01-01" }),
      ...read("shop.example", "/", 6, { title: "Shop" }),
      ...read("shop.example", "/kettle", 4, { title: "Kettle" }),
      ...read("shop.example", "/pan", 2, { title: "Pan" }),
    ]);
    for (const range of ["today", "7d"]) {
      await page.goto(few.url(`/?view=sites&range=${range}`));
      await expect(page.getByTestId("top-story"), range).toHaveText(["Derby", "Kettle"]);
    }
  } finally {
    await few.end();
  }
});

test("a site without views in the range keeps its row and trend if all totals are known", async ({ page }) => {
  await page.goto(cluster.url(`/?view=sites&range=${localDate(3)}..${localDate(3)}`));
  await expect(page.getByTestId("site-row")).toHaveCount(355);
  await expect(row(page, RESTED).getByTestId("views")).toHaveText("0");
  await expect(row(page, RESTED).getByTitle("0, and 4 a week before")).toBeVisible();
  await expect(page.getByTestId("untold")).toHaveCount(0);
  await expect(row(page, MOVED).getByTestId("views")).toHaveText("0");
});

test("a row has its readers, curve, trend and imported days, even if 350 sites lead in these", async ({ page }) => {
  await page.goto(cluster.url("/?view=sites&range=7d"));
  await expect(row(page, LARGE).getByTitle("21, and 7 a week before")).toBeVisible();
  await expect.soft(row(page, BUSY_TODAY).getByTitle("1, and 2 a week before")).toBeVisible();
  await expect.soft(row(page, LARGE).getByTestId("readers")).toHaveText("1");
  await expect.soft(row(page, IMPORTED)).toContainText("52, 30 imported");
  await expect.soft(row(page, IMPORTED).getByTitle("51, and 17 a week before")).toBeVisible();
  await expect(page.getByTestId(/^(error|gap|partial)$/)).toHaveText([]);

  await page.goto(cluster.url("/?view=sites&range=30d"));
  await expect.soft(row(page, LARGE).getByRole("img")).toHaveAttribute("aria-label", "Highest 20, latest 1");

  // A site that grows gets a row with its curve.
  await cluster.send(views("late.example", 1, 40));
  await expect(row(page, "late.example").getByRole("img")).toHaveAttribute("aria-label", "Highest 40, latest 40");
});
