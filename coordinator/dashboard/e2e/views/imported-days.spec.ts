// Each figure and comparison that covers an imported day includes it, or says that it does not.

import { readFileSync } from "node:fs";
import { type Locator, type Page, expect, test } from "@playwright/test";
import { type Event, SITE, TestCluster } from "../support/cluster";
import { saveCsv, useAssets } from "../support/dashboard";
import { AT_NOON, localDate } from "../support/noon";

const DAY_MS = 86_400_000;
const OTHER_SITE = "other.example";
/** Has 292 own views. */
const WEEK = `${localDate(7)}..${localDate(1)}`;
/** Has five imported days with 540 views, and then 44 own views. */
const WEEK_BEFORE = `${localDate(14)}..${localDate(8)}`;
const NOT_INCLUDED = "Imported days are not included here.";
const NOT_COMPARED = "The earlier period has imported days. They are not included here";

let cluster: TestCluster;

function views(daysAgo: number, count: number, site = SITE): Event[] {
  const time = Date.now() - daysAgo * DAY_MS;
  const dimensions = { country: "DE", author: "Ann", visit_source: "Google" };
  return Array.from({ length: count }, (_, at) => ({ site, url: "/mug", visitor: `v${at}`, time, dimensions }));
}

/** Returns the events of an import. A cluster without owners has no upload. */
function importedViews(site: string, days: number[], pages: Record<string, number>): Event[] {
  return days.flatMap((daysAgo) =>
    Object.entries(pages).map(([url, imported_views]) => ({
      site,
      url,
      kind: "imported",
      time: Date.now() - daysAgo * DAY_MS,
      values: { imported_views },
    })),
  );
}

test.beforeAll(async () => {
  cluster = await TestCluster.single(...AT_NOON, "--accept-late", "30d");
  await cluster.send([
    // The last of these days also has own views, so its imported ones must not count.
    ...importedViews(SITE, [14, 13, 12, 11, 10, 9], { "/mug": 16, "/plate": 60, "/(no-page)": 32 }),
    ...[22, 22, 42, 42, 42, 42, 42, 42, 40].flatMap((count, at) => views(9 - at, count)),
    ...importedViews(OTHER_SITE, [8, 7], { "/cup": 5 }),
    ...views(0, 3, OTHER_SITE),
  ]);
  const body = JSON.stringify({ name: "Mugs", url: "/mug" });
  expect((await fetch(cluster.url(`/v1/goals?site=${SITE}`), { method: "POST", body })).ok).toBe(true);
});
test.afterAll(() => cluster.end());
test.beforeEach(({ page }) => useAssets(page));

async function open(page: Page, view: string, site = SITE): Promise<void> {
  await page.goto(cluster.url(`/?site=${site}&view=${view}`));
}

function belowFigure(page: Page, measure: string): Locator {
  return page.locator(`[data-testid=total-${measure}] + dd`);
}

async function expectPages(list: Locator): Promise<void> {
  await expect(list.getByTestId("url-link")).toHaveText(["/plate", "/mug"]);
  await expect(list.getByTestId("views")).toHaveText(["300", "124"]);
}

test("a week is compared with the views that Traffic shows for the partly imported week before", async ({ page }) => {
  await open(page, `traffic&range=${WEEK_BEFORE}`);
  await expect(page.getByTestId("total-views")).toHaveText("584");
  await expect(belowFigure(page, "views")).toContainText("540 imported");
  await expectPages(page.getByTestId("table-url"));
  await page.getByRole("button", { name: "All pages", exact: true }).click();
  await expect(page.getByRole("heading", { name: "All pages 2" })).toBeVisible();

  await open(page, `traffic&range=${WEEK}`);
  await expect(belowFigure(page, "views").getByTitle("292, and 584 a week before")).toContainText("50%");
  await expect(belowFigure(page, "visitors")).toBeEmpty();
  await expect(page.locator(".chart-legend")).toContainText("A week before");
  await expect(page.getByTestId("chart")).toContainText("only the views of whole days are compared");

  // Today is left out of both periods.
  await open(page, "traffic&range=7d");
  await expect(belowFigure(page, "views").getByTitle("250, and 476 a week before")).toBeVisible();

  await open(page, `traffic&range=${WEEK}&measure=visitors`);
  await expect(page.getByTestId("chart")).toContainText("only the views of whole days are compared");
  await expect(page.locator(".chart-legend")).not.toContainText("A week before");

  await open(page, `traffic&range=${WEEK}&versus=week`);
  await expect(belowFigure(page, "views")).toContainText("from 584");
  await expectPages(page.getByTestId("earlier-pages"));
  await expect(page.locator(".change")).toHaveCount(1);

  await open(page, `url&url=/mug&range=${WEEK}`);
  await expect(belowFigure(page, "views").getByTitle("292, and 124 a week before")).toBeVisible();
});

test("Sites includes imported days in its totals, trends and file", async ({ page }) => {
  const card = page.locator(`[data-site="${SITE}"]`);
  await open(page, `sites&range=${WEEK}`);
  await expect(card.getByTitle("292, and 584 a week before")).toBeVisible();
  await expect(page.locator(`[data-site="${OTHER_SITE}"]`).getByTestId("views")).toHaveText("5, 5 imported");

  await open(page, `sites&range=${WEEK_BEFORE}`);
  await expect(card.getByTestId("views")).toHaveText("584, 540 imported");
  await expect(card.getByRole("img")).toHaveAttribute("aria-label", "Highest 108, latest 22");
  const file = await saveCsv(page, "Sites");
  expect(readFileSync(await file.path(), "utf8")).toContain(`${SITE},584,22,540`);

  // Only the other site has an imported day a week before yesterday.
  await open(page, "sites&range=yesterday&where.country=DE");
  await expect(page.getByTestId("untold")).toContainText(NOT_COMPARED);
  await expect(card.getByTitle("40, and 22 a week before")).toBeVisible();
});

test("Sites ends the imported days of a site in the zone of that site", async ({ page }) => {
  const sydney = await TestCluster.single("--site-timezone", `${SITE}=Australia/Sydney`, "--accept-late", "30d");
  const midnight = new Date().setUTCHours(0, 0, 0, 0) - 10 * DAY_MS;
  const imported = { url: "/mug", kind: "imported", time: midnight + 10.5 * 3_600_000, values: { imported_views: 7 } };
  try {
    // The first own view is on the next morning in Sydney.
    await sydney.send([imported, { url: "/mug", time: midnight + 22 * 3_600_000 }, ...views(1, 2)]);
    await page.goto(sydney.url(`/?site=${SITE}&view=traffic&range=30d`));
    await expect(page.getByTestId("total-views")).toHaveText("10");
    await page.goto(sydney.url("/?view=sites&range=30d"));
    await expect(page.getByTestId("site-row")).toContainText("10, 7 imported");
    await page.goto(sydney.url("/?view=sites&range=7d"));
    await expect(page.getByTitle("2, and 8 a week before")).toBeVisible();
    await expect(page.getByTestId(/^(error|gap|partial)$/)).toHaveCount(0);
  } finally {
    await sydney.end();
  }
});

test("Sites ends the imported days in the zone of each of 200 sites, or says that it cannot", async ({ page }) => {
  test.slow();
  // The page makes 25 requests, one after the other.
  const eventually = expect.configure({ timeout: 60_000 });
  const inRegions = (regions: RegExp) => Intl.supportedValuesOf("timeZone").filter((zone) => regions.test(zone));
  const [east, west] = [inRegions(/^Asia\//), inRegions(/^America\/(Argentina|Indiana)\//)];
  const midnight = new Date().setUTCHours(0, 0, 0, 0) - 10 * DAY_MS;
  const imported = { url: "/mug", kind: "imported", time: midnight + 10.5 * 3_600_000, values: { imported_views: 7 } };
  // The first own view is on the day after the imported one only in the east. In UTC it is the other way round.
  const sites = Array.from({ length: 200 }, (_, n) =>
    n % 2 === 0
      ? { site: `east-${n}.example`, zone: east[n % east.length], hour: 23.5 }
      : { site: `west-${n}.example`, zone: west[n % west.length], hour: 25 },
  );
  const zones = sites.map(({ site, zone }) => `${site}=${zone}`).join();
  const many = await TestCluster.single("--site-timezone", zones, "--accept-late", "30d");
  const rows = page.getByTestId("site-row");
  try {
    await many.send(
      sites.flatMap(({ site, hour }) => [
        { ...imported, site },
        { site, url: "/mug", time: midnight + hour * 3_600_000 },
        ...views(2, 2, site),
      ]),
    );
    for (const [site, total] of Object.entries({ "east-198.example": "10", "west-199.example": "3" })) {
      await page.goto(many.url(`/?site=${site}&view=traffic&range=30d`));
      await expect(page.getByTestId("total-views")).toHaveText(total);
    }
    await page.goto(many.url("/?view=sites&range=30d"));
    await eventually(rows.filter({ hasText: /east.*10, 7 imported/ })).toHaveCount(100);
    await expect(rows.filter({ hasText: "west" }).getByTestId("views").filter({ hasText: /^3$/ })).toHaveCount(100);

    // Until the days of the sites arrive, the rows may lack an imported day, and must not be saved.
    const exportMenu = page.getByLabel("Export Sites", { exact: true });
    await expect(exportMenu).toBeVisible();
    await page.route(/Screens\/Ask/, () => {});
    await page.reload();
    await expect(rows).toHaveCount(200);
    await expect(exportMenu).toHaveCount(0);
    await page.unroute(/Screens\/Ask/);

    await page.route(/Screens\/Ask/, (route) => route.abort());
    await page.goto(many.url("/?site=east-0.example&view=sites&range=7d"));
    await expect(page.getByTestId("partial")).toContainText("Some numbers are missing");
    await page.unroute(/Screens\/Ask/);
    await eventually(rows.filter({ hasText: "east" }).getByTitle("2, and 8 a week before")).toHaveCount(100);
    await expect(rows.filter({ hasText: "west" }).getByTitle("8 a week before")).toHaveCount(0);
    await expect(page.getByTestId(/^(error|gap|partial)$/)).toHaveCount(0);
  } finally {
    await many.end();
  }
});

test("the search finds a page that has only imported views", async ({ page }) => {
  await open(page, "traffic&all=1&search=p");
  await expect(page.getByTestId("other-pages").getByRole("link")).toHaveText(["/plate"]);
  await page.getByRole("searchbox").press("Enter");
  await expect(page.getByTestId("total-views")).toHaveText("300");
});

test("a view without imported days says so, and compares nothing with them", async ({ page }) => {
  const notice = page.getByTestId("untold");
  for (const view of ["authors", "goals", "traffic&where.country=DE", "sites&where.country=DE"]) {
    await open(page, `${view}&range=${WEEK_BEFORE}`);
    await expect(notice, view).toContainText(NOT_INCLUDED);
  }
  await open(page, `traffic&range=${WEEK_BEFORE}`, "*");
  await expect(notice).toContainText(NOT_INCLUDED);

  for (const [view, site] of [
    [`traffic&where.country=DE&range=${WEEK}&versus=week`, SITE],
    [`goals&range=${WEEK}`, SITE],
    ["traffic&range=today", OTHER_SITE],
    ["traffic&range=24h", OTHER_SITE],
  ] as const) {
    await open(page, view, site);
    await expect(notice, view).toContainText(NOT_COMPARED);
    await expect(page.locator(".change"), view).toHaveCount(0);
  }

  await open(page, `authors&range=${WEEK}`);
  await expect(page.getByTestId("author-row")).toContainText("292");
  await expect(notice).toHaveCount(0);
});

test("a shared link says that it lacks imported days", async ({ page }) => {
  const body = JSON.stringify({ name: "Ann", expires: "2100-01-01", author: "Ann" });
  const { path } = await (await fetch(cluster.url(`/v1/shared-links?site=${SITE}`), { method: "POST", body })).json();
  for (const [range, notice] of [
    [WEEK_BEFORE, NOT_INCLUDED],
    [WEEK, NOT_COMPARED],
  ] as const) {
    await page.goto(cluster.url(`${path}?view=traffic&range=${range}`));
    await expect(page.getByTestId("untold")).toContainText(notice);
    await expect(page.locator(".change")).toHaveCount(0);
  }
});
