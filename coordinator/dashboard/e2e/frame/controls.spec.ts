// Controls around the numbers: their labels and files say what is counted, and they work by keyboard and on a phone.

import { readFileSync } from "node:fs";
import { type Page, expect, test } from "@playwright/test";
import { SITE, type TestCluster } from "../support/cluster";
import { choose, saveCsv, useAssets } from "../support/dashboard";
import { startNewsroom } from "../support/newsroom";
import { localDate } from "../support/noon";

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await startNewsroom();
});
test.afterAll(() => cluster.end());

async function open(page: Page, query: string, site = SITE): Promise<void> {
  await useAssets(page);
  await page.goto(cluster.url(`/?site=${site}&${query}`));
}

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
const link = (page: Page, name: string) => page.getByRole("link", { name, exact: true });

async function savedLines(page: Page, table: string): Promise<string[]> {
  const file = await saveCsv(page, table);
  return readFileSync(await file.path(), "utf8")
    .trim()
    .split("\r\n");
}

test("a chosen range has the label of what is counted, or a readable problem", async ({ page }) => {
  await open(page, `range=${localDate()}T06:03..${localDate()}T10:07`);
  await expect(page.getByTestId("more-ranges")).toContainText(/06:00\s?–\s?10:10/);
  await open(page, `range=${localDate(20)}T18:00..${localDate(2)}T06:00`);
  await expect(page.getByTestId("more-ranges")).toContainText("whole days");
  await open(page, `range=${localDate()}T22:00..${localDate()}T23:00`);
  await expect(page.getByTestId("error")).toContainText("The start is in the future");

  await open(page, "range=7d");
  await choose(page.getByTestId("more-ranges"), "Choose dates …");
  await expect(page.getByLabel("From: day")).toHaveValue(localDate(6));
  await expect(page.getByLabel("To, including this day: day")).toHaveValue(localDate());
  await page.getByLabel("From: day").fill("0026-12-10");
  await button(page, "Show").click();
  await expect(page.getByRole("alert")).toContainText("Write the year with four digits");
});

test("Traffic keeps its range across a visit to Now", async ({ page }) => {
  await open(page, "range=yesterday");
  await link(page, "Now").click();
  await expect(page.getByTestId("now-view")).toBeVisible();
  await link(page, "Traffic").click();
  await expect(button(page, "Yesterday")).toHaveAttribute("aria-pressed", "true");
  await link(page, "Now").click();
  await page.getByTestId("now-view").getByTestId("url-link").first().click();
  await expect(button(page, "24 hours")).toHaveAttribute("aria-pressed", "true");
  await link(page, "Traffic").click();
  await expect(button(page, "Yesterday")).toHaveAttribute("aria-pressed", "true");
});

test("a new page or country is called new", async ({ page }) => {
  for (const [filter, subject] of Object.entries({ "url=/bridge": "page", "country=DE": "country" })) {
    await open(page, `where.${filter}`);
    await expect(page.getByTestId("usual")).toContainText(`This ${subject} is new`);
  }
});

test("the focus has a place after a reason, a filter and the dialog of dates", async ({ page }) => {
  const filter = button(page, "Filter");
  await open(page, "range=today");
  await page.getByTestId("reason").getByRole("button").first().press("Enter");
  await expect(filter).toBeFocused();
  await page.keyboard.press("Enter");
  await page.getByLabel("Value").fill("/budget");
  await button(page, "Apply").press("Enter");
  await expect(filter).toBeFocused();
  await button(page, "Clear all").press("Enter");
  await expect(filter).toBeFocused();

  await page.getByTestId("more-ranges").press("ArrowDown");
  await expect(button(page, "Last 30 minutes")).toBeFocused();
  for (const key of ["ArrowUp", "Enter"]) await page.keyboard.press(key);
  await expect(page.getByTestId("dates")).toBeVisible();
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL(/range=\d{4}/);
  await expect(page.getByTestId("more-ranges")).toBeFocused();
});

test("files have the rows and the comparison of their cards", async ({ page }) => {
  await open(page, "range=today");
  await expect(page.getByTestId("chart")).toContainText("Median");
  expect((await savedLines(page, "Views over time"))[0]).toMatch(
    /Views,"Views, usual","Views, usual from",.*usual to"$/,
  );
  await open(page, "range=week&versus=week");
  await expect(page.getByTestId("chart")).toContainText("A week before");
  expect((await savedLines(page, "Views over time"))[0]).toMatch(/Views,"Views, a week before"$/);

  const site = "quiet.example";
  await cluster.send([
    { site, url: "/now", visitor: "a" },
    { site, url: "/earlier", visitor: "b", time: Date.now() - 20 * 60_000 },
  ]);
  await open(page, "", site);
  await expect(page.getByRole("heading", { name: "Earlier in the last half hour" })).toBeVisible();
  expect((await savedLines(page, "Read now")).join()).toMatch(/\/now.*\/earlier/);
});

test("a phone has the chart of the day below its reason, and tabs for a finger", async ({ page }) => {
  await page.setViewportSize({ width: 390, height: 664 });
  await open(page, "");
  await expect(page.getByTestId("usual").getByTestId("reason")).toBeVisible();
  await expect(page.getByTestId("usual").locator(".uplot")).toBeVisible();
  for (const tab of [link(page, "Traffic"), button(page, "Stories")])
    expect((await tab.boundingBox())?.height).toBeGreaterThanOrEqual(44);
});

test("a new shop gets its screens with its first view", async ({ page }) => {
  await open(page, "", "shop.example");
  await expect(page.locator(".first")).toBeVisible();
  await expect(link(page, "Authors")).toBeVisible();
  await cluster.send([{ site: "shop.example", url: "/lamp", visitor: "a" }]);
  await expect(link(page, "Authors")).toHaveCount(0);
});

test("a row of Own events leads to the events of the range", async ({ page }) => {
  const site = "cart.example";
  const added = { site, url: "/lamp", kind: "add_to_cart", time: Date.now() - 3 * 3_600_000 };
  await cluster.send([{ site, url: "/lamp" }, added]);
  await open(page, "range=1y&panel.visits=events", site);
  await page.getByRole("link", { name: "add_to_cart" }).click();
  await expect(page.getByTestId("event")).toHaveText([/add_to_cart/]);
  await expect(page.getByTestId(/^(error|partial)$/)).toHaveCount(0);
  await link(page, "Show them as they arrive").click();
  await expect(page.getByText("No event of the last hour matches")).toBeVisible();

  const session = { state: "signed_in", method: "oidc", name: "Ed" };
  await page.route("**/session", (route) => route.fulfill({ json: session }));
  for (const seesEvents of [false, true]) {
    const json = { editorOf: [site], ownerOf: [], email: null, records: [], fixed: [], seesEvents };
    await page.route(/\/v1\/settings(\?|$)/, (route) => route.fulfill({ json }));
    await open(page, "range=1y&panel.visits=events", site);
    await expect(page.getByRole("listitem").filter({ hasText: "add_to_cart" })).toBeVisible();
    await expect(page.getByRole("link", { name: "add_to_cart" })).toHaveCount(Number(seesEvents));
  }
});

test("menus have the fields of access logs only for a site with logs", async ({ page }) => {
  await cluster.send([{ site: "logs.example", url: "/", values: { bytes: 900 } }]);
  for (const [site, count] of Object.entries({ [SITE]: 0, "logs.example": 1 })) {
    await open(page, "view=traffic", site);
    await page.getByTestId("chart").getByTestId("more").click();
    await expect(button(page, "Shares")).toBeVisible();
    await expect(button(page, "Data sent")).toHaveCount(count);
    await button(page, "Filter").click();
    await page.getByTestId("filter-dimension").click();
    await expect(button(page, "Browser").first()).toBeVisible();
    await expect(button(page, "Kind of request")).toHaveCount(count);
  }
});

test("a comparison names the day that is wrong", async ({ page }) => {
  await open(page, "view=compare");
  const file = { name: "a.csv", mimeType: "text/csv", buffer: Buffer.from("page,views\n/,2\n") };
  await page.getByLabel("Export", { exact: true }).setInputFiles(file);
  await page.getByLabel("First day").fill(localDate(1));
  await page.getByLabel("Last day").fill(localDate(2));
  await button(page, "Compare").click();
  await expect(page.getByTestId("error")).toContainText("The last day is before the first day");
});
