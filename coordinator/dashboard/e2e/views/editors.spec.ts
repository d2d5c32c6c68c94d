// Work of an editor: sources, bots, sections, dates, search, notes, all sites, and the board.

import { readFileSync } from "node:fs";
import { type Page, expect, test } from "@playwright/test";
import { type Event, TestCluster } from "../support/cluster";
import { Dashboard, choose, saveCsv, useAssets } from "../support/dashboard";
import { AT_NOON, localDate } from "../support/noon";

const PAGE = "/politics/storm-vote";
/** More pages than the table shows. */
const MANY = 20;

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await TestCluster.single(...AT_NOON);
  const of = (channel: string, source: string, section: string): Event["dimensions"] => ({
    channel,
    source,
    section,
    device: "mobile",
  });
  const read = (url: string, count: number, dimensions: Event["dimensions"]): Event[] =>
    Array.from({ length: count }, (_, n) => ({ url, visitor: `${url}${n}`, dimensions: dimensions ?? {} }));
  await cluster.send([
    ...read(PAGE, 5, of("search", "Google", "politics")),
    ...read("/sport/final", 3, of("internal", "", "sport")),
    {
      url: PAGE,
      visitor: `${PAGE}0`,
      kind: "engage",
      dimensions: of("search", "Google", "politics") ?? {},
      values: { engaged_ms: 100_000 },
    },
    {
      url: "/robots",
      visitor: "bot",
      kind: "http_request",
      dimensions: { device: "bot", browser: "Googlebot", request: "search engine" },
      values: { bytes: 512 },
    },
    { site: "other.example", url: "/elsewhere", visitor: "a" },
    ...Array.from({ length: MANY }, (_, n) => ({ site: "many.example", url: `/story,${n}`, visitor: "a" })),
  ]);
});
test.afterAll(() => cluster.end());

/** Chooses a dimension of a panel. */
const tab = (page: Page, dimension: string) => page.locator(`[data-testid=panel-tab][data-dimension="${dimension}"]`);

// This test comes first, because its readers are active for five minutes only.
test("the board shows what is read now, and Escape leaves it", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "&where.source=Google", "board");
  const board = page.getByTestId("board");
  await expect(board.getByTestId("board-filters")).toContainText("OnlySource of the view Google");
  await expect(board.getByTestId("active")).toHaveText("5");
  await dashboard.chip("Google").click();
  await expect(board).toContainText(PAGE);
  await expect(board.getByTestId("active")).toHaveText("8");
  await expect(board).not.toContainText("/robots");
  await page.keyboard.press("Escape");
  await expect(page.getByTestId("now-view")).toBeVisible();
});

test("sources, sections and time spent are there, and the site's own pages are apart", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  await expect(dashboard.entry("Google")).toContainText("5");
  await expect(page.getByTestId("internal")).toContainText("3");
  await expect(dashboard.entry("politics")).toContainText("5");
  await expect(page.getByTestId("total-engaged_ms")).toHaveText("13 s");
  await expect(page.getByTestId("table-country")).toHaveCount(0);
  await tab(page, "visit_channel").click();
  await expect(dashboard.entry("search")).toContainText("Search");
  await expect(page.locator("[data-panel=sources]")).toContainText("no recorded channel");
  await expect(page).toHaveURL(/panel\.sources=visit_channel/);
});

test("Sources are those of visits in every view, and of single views if events have no visits", async ({ page }) => {
  const visit = { site: "paid.example", visitor: "a" };
  await cluster.send([
    { ...visit, url: "/", dimensions: { source: "Google", channel: "search", visit_source: "Google" } },
    { ...visit, url: "/pay", dimensions: { channel: "internal", visit_source: "Google" } },
    { ...visit, url: "/thanks", dimensions: { source: "pay.example", channel: "link", visit_source: "Google" } },
    { site: "posted.example", url: "/thanks", dimensions: { source: "Bing" } },
  ]);
  await useAssets(page);
  const sources = page.getByRole("region", { name: "Sources", exact: true });
  for (const view of ["now", "traffic&range=today&versus=week", "url&url=/thanks", "traffic"]) {
    await page.goto(cluster.url(`/?site=posted.example&view=${view}`));
    await expect(sources, view).toContainText("Bing1");
    await page.goto(cluster.url(`/?site=${visit.site}&view=${view}`));
    await expect(sources, view).toContainText(view.startsWith("url") ? "Google1" : "Google3");
    await expect(sources, view).not.toContainText(/pay\.example|From this site/);
  }
  await cluster.send([{ ...visit, url: "/", dimensions: { source: "Bing" } }]);
  await expect(sources).toContainText("Views without a visit: 1.");
  await sources.getByTestId("entry").first().click();
  await expect(page).toHaveURL(/where\.visit_source=Google/);
  await page.goto(cluster.url(`/?site=${visit.site}&view=traffic&range=today&versus=week`));
  await expect(sources).toContainText("Views without a visit: 1.");
});

test("a payment provider is not the source of a direct visit", async ({ page }) => {
  const visit = { site: "direct.example", visitor: "a" };
  const dimensions = { source: "pay.example", referrer: "pay.example", channel: "link" };
  await cluster.send([
    { ...visit, url: "/", values: { visit_start: 1, visit_view: 1 } },
    { ...visit, url: "/thanks", dimensions, values: { visit_view: 1 } },
  ]);
  await useAssets(page);
  for (const view of ["now", "traffic&range=today&versus=week", "traffic", "board"]) {
    await page.goto(cluster.url(`/?site=${visit.site}&view=${view}`));
    await expect(page.getByRole("region", { name: "Sources", exact: true }), view).toContainText("Direct or unknown2");
    await expect(page.getByText("pay.example"), view).toHaveCount(0);
  }
});

test("entry and exit pages are there with their rates, also on a phone", async ({ page }) => {
  const first = { visit_start: 1, visit_view: 1 };
  await cluster.send([
    // Three visits of a single page, and one that goes on.
    ...["a", "b", "c", "d"].map((visitor) => ({ site: "visits.example", url: "/home", visitor, values: first })),
    { site: "visits.example", url: "/home", kind: "visit_continued" },
    { site: "visits.example", url: "/story", visitor: "d", values: { visit_view: 1, visit_ms: 80_000 } },
  ]);
  await Dashboard.open(page, cluster);
  await expect(page.getByText("nothing a week before")).toHaveCount(1);
  await expect(page.getByTestId("visit-pages")).toHaveCount(0);
  await expect(page.getByTestId("load")).toHaveCount(0);
  await expect(page.getByTestId("total-bounce_rate")).toHaveCount(0);
  for (const width of [1280, 390]) {
    await page.setViewportSize({ width, height: 844 });
    await page.goto(cluster.url("/?view=traffic&site=visits.example"));
    await expect(page.getByTestId("total-bounce_rate")).toHaveText("75%");
    await expect(page.getByTestId("total-visit_duration_ms")).toHaveText("20 s");
    const row = (url: string) => page.locator(`[data-testid=visit-page][data-url="${url}"]`);
    await page.getByRole("button", { name: "Entry pages" }).click();
    await expect(row("/home")).toContainText("475%");
    await expect(row("/story")).toHaveCount(0);
    await page.getByRole("button", { name: "Exit pages" }).click();
    await expect(row("/home")).toContainText("375%");
    await expect(row("/story")).toContainText("1100%");
  }
  await page.getByTestId("visit-pages").getByRole("link", { name: "/story" }).click();
  await expect(page.getByTestId("total-exit_rate")).toHaveText("100%");
});

test("the time per visit is shown only where a filter selects whole visits", async ({ page }) => {
  const visit = { site: "parts.example", visitor: "a" };
  await cluster.send([
    {
      ...visit,
      url: "/",
      dimensions: { device: "desktop", source: "Google" },
      values: { visit_start: 1, visit_view: 1 },
    },
    { ...visit, url: "/next", dimensions: { device: "desktop" }, values: { visit_view: 1, visit_ms: 80_000 } },
  ]);
  await page.goto(cluster.url("/?view=traffic&site=parts.example&where.device=desktop"));
  await expect(page.getByTestId("total-visit_duration_ms")).toHaveText("1 min 20 s");
  await page.goto(cluster.url("/?view=traffic&site=parts.example&where.source=Google"));
  await expect(page.getByTestId("total-bounce_rate")).toHaveText("100%");
  await expect(page.getByTestId("total-visit_duration_ms")).toHaveCount(0);
});

test("bots are left out, and have a view of their own", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  await expect(dashboard.total()).toHaveText("8");
  await choose(page.getByTestId("readers"), "Bots");
  await expect(page.getByTestId("total-requests")).toHaveText("1");
  await expect(dashboard.entry("Googlebot")).toBeVisible();
  await expect(dashboard.viewsOf("/robots")).toHaveText("1");
  await choose(page.getByTestId("readers"), "All readers");
  await expect(dashboard.total()).toHaveText("8");
});

test("a table can be saved, and its file names the site, the day and the filter", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "&range=today&where.url=/politics/storm-vote");
  await expect(dashboard.entry("politics")).toBeVisible();
  const saving = saveCsv(page, "Sections");
  const file = await saving;
  expect(file.suggestedFilename()).toBe(`example.com-Sections-${localDate()}-politics-storm-vote.csv`);
  expect(readFileSync(await file.path(), "utf8")).toBe("\ufeffSection,Views\r\npolitics,5\r\n");
});

test("a saved series has a row for each step, also for those without views", async ({ page }) => {
  await Dashboard.open(page, cluster, "&range=1h");
  await expect(page.getByTestId("total-views")).toHaveText("8");
  const saving = saveCsv(page, "Views over time");
  const [head, ...rows] = readFileSync(await (await saving).path(), "utf8")
    .trim()
    .split("\r\n");
  const views = rows.map((row) => row.split(",")[(head ?? "").split(",").indexOf("Views")]);
  expect([12, 13]).toContain(rows.length);
  expect(views).toContain("0");
  expect(views.reduce((sum, count) => sum + Number(count), 0)).toBe(8);
  const times = rows.map((row) => Date.parse(`${row.split(",")[0]}Z`));
  expect(times.slice(1).every((time, at) => time - (times[at] ?? 0) === 300_000)).toBe(true);
});

test("a table with more rows says so, and its file has all of them", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  await choose(page.getByTestId("site"), "many.example");
  await expect(dashboard.rows()).toHaveCount(10);
  const saving = saveCsv(page, "Pages");
  const file = readFileSync(await (await saving).path(), "utf8");
  expect(file.trim().split("\r\n")).toHaveLength(1 + MANY);
  expect(file).toContain('Page,Views,Visitors,Time per view (minutes),Slow loads (seconds)\r\n"/story,0",1,1,,\r\n');
  await page.getByRole("button", { name: /These are the first 10/ }).click();
  await expect(dashboard.rows()).toHaveCount(MANY);
});

test("any other number can be shown", async ({ page }) => {
  await Dashboard.open(page, cluster);
  await choose(page.getByTestId("chart").getByTestId("more"), "All requests");
  await expect(page.getByTestId("total-requests")).toHaveText("9");
  await expect(page.getByTestId("chart")).toContainText("All requests");
});

test("a page is found by any part of its address, and by its link", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  const search = page.getByRole("searchbox");
  await search.fill("storm");
  await expect(dashboard.rows()).toHaveCount(1);
  await expect(dashboard.viewsOf(PAGE)).toHaveText("5");
  await search.press("Enter");
  await dashboard.expectUrlView(PAGE);
  await page.goBack();
  await search.fill("https://www.other.example/elsewhere?utm_source=mail#top");
  await search.press("Enter");
  await dashboard.expectUrlView("/elsewhere");
  await expect(page).toHaveURL(/site=other\.example/);
  await expect(dashboard.total()).toHaveText("1");
});

test("dates are chosen in a dialog, and kept in the address", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  await expect(dashboard.total()).toHaveText("8");
  await choose(page.getByTestId("more-ranges"), "Choose dates …");
  const dialog = page.getByTestId("dates");
  await dialog.getByLabel("From: day").fill("2026-01-03");
  await dialog.getByLabel("To, including this day: day").fill("2026-01-01");
  await dialog.getByRole("button", { name: "Show" }).click();
  await expect(dialog.getByRole("alert")).toContainText("The end is not after the start.");
  await dialog.getByLabel("To, including this day: day").fill("2026-01-04");
  await dialog.getByRole("button", { name: "Show" }).click();
  await expect(dialog).toBeHidden();
  await expect(page).toHaveURL(/range=2026-01-03\.\.2026-01-04/);
  await expect(dashboard.total()).toHaveText("0");
  await page.getByRole("button", { name: "Today" }).click();
  await expect(dashboard.total()).not.toHaveText("0");
});

test("pages have their readers of this moment, and are listed by growth", async ({ page }) => {
  const site = "rising.example";
  const read = (url: string, count: number, minutesAgo: number): Event[] =>
    Array.from({ length: count }, (_, n) => ({
      site,
      url,
      visitor: `${url}${n}`,
      time: Date.now() - minutesAgo * 60_000,
    }));
  await cluster.send([...read("/fading", 12, 45), ...read("/fading", 2, 0), ...read("/growing", 10, 0)]);
  const dashboard = await Dashboard.openSite(page, cluster, site);
  const urls = () => dashboard.rows().evaluateAll((rows) => rows.map((row) => row.getAttribute("data-url")));
  await expect.poll(urls).toEqual(["/fading", "/growing"]);
  await expect(page.getByTestId("active-of")).toHaveText(["2", "10"]);
  await expect(dashboard.viewsOf("/fading")).toHaveText("14");
  await page.getByRole("button", { name: "Rising" }).click();
  await expect.poll(urls).toEqual(["/growing"]);
  await expect(page.getByTestId("gain")).toHaveText("+10");
  // A day that has ended has neither.
  await page.getByRole("button", { name: "Yesterday" }).click();
  await expect(page.getByRole("button", { name: "Rising" })).toHaveCount(0);
});

test("pages are listed by the time that a reader spends on them", async ({ page }) => {
  const site = "reading.example";
  const read = (url: string, views: number, seconds: number): Event[] =>
    Array.from({ length: views }, (_, n) =>
      ["view", "engage"].map((kind) => ({
        site,
        url,
        visitor: `${n}`,
        kind,
        values: { engaged_ms: kind === "view" ? 0 : seconds * 1_000 },
      })),
    ).flat();
  await cluster.send([...read("/headline", 40, 5), ...read("/essay", 12, 95), ...read("/forgotten", 2, 600)]);
  const dashboard = await Dashboard.openSite(page, cluster, site);
  const urls = () => dashboard.rows().evaluateAll((rows) => rows.map((row) => row.getAttribute("data-url")));
  await expect.poll(urls).toEqual(["/headline", "/essay", "/forgotten"]);
  await page.getByRole("button", { name: "Longest read" }).click();
  // Two readers say little about a page.
  await expect.poll(urls).toEqual(["/essay", "/headline"]);
  await expect(dashboard.rows().first()).toContainText("1 min 35 s");
  // Without load times, there is no column for them.
  await expect(page.getByTestId("table-url")).not.toContainText("Load time");
  // A phone has space for the number that the pages are ordered by.
  await page.setViewportSize({ width: 390, height: 844 });
  const column = (name: string) => dashboard.rows().first().getByTestId(name);
  await expect(column("engaged_ms")).toBeVisible();
  await expect(column("active-of")).toBeHidden();
  await page.goto(cluster.url(`/?view=traffic&site=${site}&measure=visitors&panel.pages=now`));
  await expect(column("visitors")).toBeVisible();
});

test("a reader counts on the latest page, so the list of Now adds up to its total", async ({ page }) => {
  const site = "moving.example";
  const story = { published_at: new Date().toISOString(), previous_url: "/" };
  await cluster.send([
    ...["a", "b", "c"].map((visitor) => ({ site, url: "/", visitor, time: Date.now() - 40_000 })),
    { site, url: "/left", visitor: "a", time: Date.now() - 20_000, dimensions: story },
    ...["a", "b"].map((visitor) => ({ site, url: "/read", visitor, dimensions: story })),
  ]);
  await useAssets(page);
  await page.goto(cluster.url(`/?site=${site}`));
  await expect(page.getByTestId("active")).toHaveText("3");
  await expect(page.getByRole("table")).toHaveText([/^Reading now\D*2\/read\D*Homepage\D*$/, /^Views\D*1\/left/]);
  await expect(page.getByTestId("elsewhere")).toHaveText("1 on other pages");
});

test("outbound links and downloads have a list each", async ({ page }) => {
  const site = "leaving.example";
  const click = (kind: string, link_url: string) => ({ site, url: "/", kind, dimensions: { link_url } });
  await cluster.send([
    click("outbound_link", "https://a.example/"),
    click("download", "/a.pdf"),
    click("download", "/a.pdf"),
  ]);
  await Dashboard.openSite(page, cluster, site);
  for (const [name, row] of Object.entries({ "Outbound links": "https://a.example/1", Downloads: "/a.pdf2" })) {
    await page.getByRole("button", { name }).click();
    await expect(page.getByRole("region", { name }).locator(".entry")).toHaveText([row]);
  }
});

test("a campaign is two clicks away", async ({ page }) => {
  const site = "letters.example";
  const dimensions = { campaign: "morning-letter", source: "newsletter" };
  await cluster.send([
    ...["a", "b"].map((visitor) => ({ site, url: "/letter", visitor, dimensions })),
    { site, url: "/other", visitor: "c" },
  ]);
  const dashboard = await Dashboard.openSite(page, cluster, site);
  await expect(dashboard.total()).toHaveText("3");
  await tab(page, "visit_campaign").click();
  await dashboard.entry("morning-letter").click();
  await expect(dashboard.total()).toHaveText("2");
  await expect(dashboard.rows()).toHaveCount(1);
});

test("a click on the chart shows that hour, and buttons lead to the hours beside it", async ({ page }) => {
  const site = "peak.example";
  const [now, hour] = [Date.now(), 3_600_000];
  const peak = (Math.floor(now / hour) - 3.5) * hour;
  await cluster.send([
    ...["a", "b", "c"].map((visitor) => ({ site, url: "/peak", visitor, time: peak })),
    { site, url: "/later", visitor: "a", time: peak + hour },
  ]);
  const dashboard = await Dashboard.openSite(page, cluster, site);
  await expect(dashboard.total()).toHaveText("4");
  const plot = page.getByTestId("chart").locator(".u-over");
  // The plot has no width until its data has arrived.
  let width = 0;
  await expect(async () => {
    width = (await plot.boundingBox())?.width ?? 0;
    expect(width).toBeGreaterThan(100);
  }).toPass({ timeout: 15_000 });
  await plot.click({ position: { x: width * (1 - (now - peak) / (24 * hour)), y: 50 } });
  await expect(dashboard.total()).toHaveText("3");
  await expect(dashboard.rows()).toHaveCount(1);
  await page.getByTestId("after").click();
  await expect(dashboard.viewsOf("/later")).toHaveText("1");
  await page.getByTestId("before").click();
  await expect(dashboard.viewsOf("/peak")).toHaveText("3");
  await expect(page.getByTestId("active")).toHaveCount(0);
  await expect(page.getByTestId("active-of")).toHaveCount(0);
  await page.getByRole("link", { name: "Now", exact: true }).click();
  await expect(page.getByTestId("now-view")).toContainText("Nothing was read in the last half hour");
});

test("a chart of a day has steps of an hour, and one of six hours has steps of five minutes", async ({ page }) => {
  const site = "village.example";
  const [minute, hour] = [60_000, 3_600_000];
  const past = (Math.floor(Date.now() / hour) - 3) * hour;
  const read = (count: number, time: number): Event[] =>
    Array.from({ length: count }, (_, n) => ({ site, url: "/fair", visitor: `${time}${n}`, time }));
  await cluster.send([2, 12, 22, 32].flatMap((after) => read(1, past + after * minute)));
  await Dashboard.openSite(page, cluster, site);
  const plot = page.getByTestId("chart").getByRole("img");
  await expect(plot).toHaveAccessibleName(/highest 4,/);
  await choose(page.getByTestId("more-ranges"), "Last 6 hours");
  await expect(plot).toHaveAccessibleName(/highest 1,/);
});

test("two days stand side by side", async ({ page }) => {
  const site = "days.example";
  const read = (count: number, daysAgo: number): Event[] =>
    Array.from({ length: count }, (_, n) => ({
      site,
      url: "/quiz",
      visitor: `${n}`,
      time: Date.now() - (24 * daysAgo + 2) * 3_600_000,
    }));
  await cluster.send([...read(4, 1).map((view) => ({ ...view, url: "/riddle" })), ...read(3, 0)]);
  await useAssets(page);
  await page.goto(cluster.url(`/?range=today&site=${site}`));
  await choose(page.getByTestId("versus"), "another date");
  await expect(page).toHaveURL(new RegExp(`versus=${localDate(1)}`));
  await expect(page.getByLabel("Figures")).toContainText("Views3▼ down 25% from 4");
  await expect(page.getByTestId("url-link")).toHaveText(["/quiz", "/riddle"]);
  await expect(page.getByTestId("views")).toHaveText(["3", "4"]);
  await expect(page.getByTestId("entry")).toHaveText(["Direct or unknown3▼ down 25%"]);
  await page.getByLabel("First day of the other period").fill(localDate(0));
  await expect(page.getByText("Choose an earlier day")).toBeVisible();
});

test("a link to this moment has fixed times", async ({ page, context }) => {
  await context.grantPermissions(["clipboard-read", "clipboard-write"]);
  const dashboard = await Dashboard.open(page, cluster, "&where.source=Google");
  await expect(dashboard.total()).toHaveText("5");
  const copied = () => page.evaluate(() => navigator.clipboard.readText());
  await page.getByTestId("share").click();
  await page.getByRole("button", { name: "Copy link", exact: true }).click();
  await expect.poll(copied).toBe(cluster.url("/?site=example.com&view=traffic&where.source=Google"));
  await page.getByRole("button", { name: "Copy link to this moment" }).click();
  await expect.poll(copied).toMatch(/site=example\.com&view=traffic&range=\d{4}-.+\.\.\d{4}-/);
  await page.goto(await copied());
  await expect(dashboard.total()).toHaveText("5");
});

test("colleagues see a note without a reload, also one that only a browser had", async ({ page, browser }) => {
  const colleague = await browser.newPage();
  await colleague.goto(cluster.url("/start"));
  await colleague.evaluate(() => {
    const time = Math.floor(Date.now() / 1_000) - 3_600;
    localStorage.setItem("tidemark.notes.example.com", JSON.stringify([{ time, text: "Relaunch" }]));
  });
  await Dashboard.open(colleague, cluster);
  await expect.poll(() => colleague.evaluate(() => localStorage.getItem("tidemark.notes.example.com"))).toBeNull();
  await Dashboard.open(page, cluster);
  await page.getByRole("button", { name: "Delete the note “Relaunch”" }).click();
  await expect(page.getByRole("dialog")).toContainText("“Relaunch” is deleted for your colleagues, too");
  await expect(page.getByTestId("note")).toHaveCount(1);
  await page.getByRole("button", { name: "Delete note" }).click();
  await expect(page.getByTestId("note")).toHaveCount(0);
  await page.getByRole("button", { name: "Add note" }).click();
  await page.getByRole("textbox", { name: "Note", exact: true }).fill("Newsletter sent");
  await page.keyboard.press("Enter");
  await expect(page.getByTestId("note")).toContainText("Newsletter sent");
  await expect(colleague.getByTestId("note")).toHaveText([/Newsletter sent/], { timeout: 20_000 });
  await colleague.close();
  await page.reload();
  await expect(page.getByTestId("note")).toContainText("Newsletter sent");
  await page.getByRole("button", { name: "Delete the note" }).click();
  await page.getByRole("button", { name: "Delete note" }).click();
  await expect(page.getByTestId("note")).toHaveCount(0);
});

test("all sites are side by side, and lead to their numbers", async ({ page }) => {
  await cluster.send([{ site: "quiet.example", url: "/", visitor: "a" }]);
  await Dashboard.open(page, cluster, "", "sites");
  const row = page.locator('[data-site="quiet.example"]');
  await expect(row.getByTestId(/^(readers|views)$/)).toHaveText(["1", "1"]);
  await row.getByRole("link", { name: "quiet.example" }).click();
  await expect(page.getByTestId("total-views")).toHaveText("1");
  expect((await page.getByRole("banner").boundingBox())?.height, "the header has one line").toBeLessThan(60);
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(1440);
});

test("a schema without views shows its own numbers, and titles of pages", async ({ page }) => {
  const shop = await TestCluster.single(
    "--dimensions",
    "colour,title",
    "--measures",
    "orders=count(order),paid=sum(cents)",
  );
  try {
    await shop.send([
      { url: "/cart", kind: "order", dimensions: { colour: "red", title: "Your cart" }, values: { cents: 1_200 } },
      { url: "/cart", kind: "order", dimensions: { colour: "blue" }, values: { cents: 300 } },
    ]);
    const dashboard = await Dashboard.open(page, shop);
    await expect(page.getByTestId("total-orders")).toHaveText("2");
    await expect(dashboard.viewsOf("/cart")).toHaveText("2");
    await expect(dashboard.entry("red")).toBeVisible();
    await expect(dashboard.rows()).toContainText("Your cart");
    await shop.send(
      Array.from({ length: MANY }, (_, n) => ({
        url: `/item/${n}`,
        kind: "order",
        dimensions: n === 0 ? {} : { title: `=Item, "${n}"` },
      })),
    );
    await expect(dashboard.rows()).toHaveCount(10);
    const saving = saveCsv(page, "Pages");
    const lines = readFileSync(await (await saving).path(), "utf8")
      .trim()
      .split("\r\n");
    expect(lines.slice(0, 4)).toEqual([
      "Headline,Page,Orders",
      "Your cart,/cart,2",
      ",/item/0,1",
      `"'=Item, ""1""",/item/1,1`,
    ]);
    await page.getByRole("searchbox").fill("your CART");
    await expect(page).toHaveURL(/search=your/);
    // The view without a title counts too.
    await expect(dashboard.viewsOf("/cart")).toHaveText("2");
    await expect(dashboard.rows()).toContainText("Your cart");
    await page.getByRole("button", { name: "Paid" }).click();
    await expect(page.getByTestId("total-paid")).toHaveText("1,500");
    await expect(page.getByTestId("error")).toHaveCount(0);
    await Dashboard.open(page, shop, "", "board");
    await expect(page.getByTestId("board")).toContainText("Your cart");
    await page.goto(shop.url("/?view=url&url=/cart"));
    await expect(page.getByRole("heading", { level: 1 })).toHaveText("Your cart");
  } finally {
    await shop.end();
  }
});
