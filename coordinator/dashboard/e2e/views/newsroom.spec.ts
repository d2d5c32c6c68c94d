// Goals, readers, the yardstick and the keyboard, on a newspaper whose numbers are known by hand.

import { readFileSync } from "node:fs";
import { type Page, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { SITE, TestCluster } from "../support/cluster";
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

function purchase(site: string, story: string, visitor: string) {
  return { site, url: "/thanks", kind: "purchase", visitor, dimensions: { visit_story: story, visit_entry: story } };
}

async function openPurchases(page: Page, site: string): Promise<void> {
  await fetch(cluster.url(`/v1/goals?site=${site}`), {
    method: "POST",
    body: JSON.stringify({ name: "Purchases", kind: "purchase" }),
  });
  await open(page, "view=goals", site);
}

const rows = (page: Page, dimension: string) => page.getByTestId(`goal-${dimension}`).getByTestId("goal-row");

test("a list sorts, is one tab stop, and has arrow keys", async ({ page }) => {
  await open(page, "");
  const links = page.getByTestId("story").getByRole("link");
  await expect(links).toHaveCount(3);
  await page.getByLabel("Export Read now").focus();
  for (const key of ["Tab", "ArrowDown"]) await page.keyboard.press(key);
  await expect(links.nth(1)).toBeFocused();
  await page.keyboard.press("Tab");
  await expect(page.getByRole("link", { name: "All pages of today" })).toBeFocused();
  for (const key of ["Shift+Tab", "Home", "Enter"]) await page.keyboard.press(key);
  await expect(page.getByTestId("story-readers")).toHaveText(["8", "20", "60"]);
  for (const key of ["End", "Enter"]) await page.keyboard.press(key);
  await expect(page.getByTestId("usual")).toContainText(/Better than usual60 views.*9 to 36/);
  await expect(page.getByTestId("url-view")).toContainText("/bridge");
  await page.getByRole("button", { name: "Load times" }).click();
  await expect(page.getByTestId("load-p50")).toHaveText("800 ms");
});

test("the main source has its column although most visits of each page are direct", async ({ page }) => {
  const site = "direct.example";
  const sources = ["", "", "Google"];
  await cluster.send(sources.map((source, at) => ({ site, url: "/a", visitor: `v${at}`, dimensions: { source } })));
  await open(page, "", site);
  await expect(page.getByTestId("story").locator(".source")).toContainText("Direct");
});

test("a day after an exceptional one is good in the figures, the chart and on the board", async ({ page }) => {
  await open(page, "range=today");
  const mark = page.getByTestId("mark").first();
  await expect(mark).toHaveAttribute("title", /Usual: 66 to 146/);
  await expect(mark).toHaveAttribute("data-tone", "good");
  await expect(page.getByTestId("chart").getByRole("img")).toHaveAccessibleName(/shows the usual/);
  await expect(page.getByTestId("traffic-view")).not.toContainText("week before");
  await open(page, "view=board");
  await expect(page.getByTestId("board")).toContainText(/Better than usual.*66 to 146/);
});

test("today stands beside a day of two weeks ago, hour by hour", async ({ page }) => {
  await open(page, `view=traffic&range=today&versus=${localDate(14)}`);
  await expect(page.getByLabel("Figures")).toContainText("Views315▲ up 186% from 110");
  await expect(page.getByTestId("chart").getByRole("img")).toHaveAccessibleName(/A second line shows \d/);
});

test("cards offer a dimension that only the events have", async ({ page }) => {
  await open(page, "view=goals&range=today");
  await expect(rows(page, "device"), "no country is known").toHaveText([/^Phone7/]);
  await choose(page.getByTestId("goal-device").getByTestId("more"), "Plan");
  await expect(rows(page, "more.plan")).toHaveText(["year65€49.50 + ¥990", "month11€9.90"]);
  await open(page, "range=today");
  await choose(page.getByTestId("table-section").getByTestId("more"), "Plan");
  await expect(page.getByTestId("table-more.plan").getByTestId("entry")).toHaveText(["year6", "month1"]);
});

test("a card still lists the plans of purchases once the schema has that dimension", async ({ page }) => {
  const shop = await TestCluster.single("--add-dimensions", "plan");
  try {
    await shop.send([{ url: "/" }, { url: "/thanks", kind: "purchase", dimensions: { plan: "year" } }]);
    await useAssets(page);
    await page.goto(shop.url(`/?site=${SITE}&panel.content=plan`));
    await expect(page.getByTestId("table-plan").getByTestId("entry")).toHaveText(["year1"]);
  } finally {
    await shop.end();
  }
});

test("a quiet site has Authors if a story was read within 30 days", async ({ page }) => {
  const node = await TestCluster.single();
  const view = (site: string, hours: number, dimensions: Record<string, string>) => ({
    site,
    url: "/a",
    time: new Date(Date.now() - hours * 3_600_000).toISOString(),
    dimensions: { author: "Ann", ...dimensions },
  });
  const story = { published_at: "2026-01-05T08:00:00Z" };
  try {
    await node.send([view("today.example", 3, story), view("old.example", 40, story), view("shop.example", 3, {})]);
    await node.send([
      view("won.example", 3, {}),
      { ...view("won.example", 3, { visit_story: "/a" }), kind: "subscribe" },
    ]);
    await useAssets(page);
    const expected = { "today.example": 1, "old.example": 1, "won.example": 1, "shop.example": 0 };
    for (const [site, links] of Object.entries(expected)) {
      await page.goto(node.url(`/?site=${site}&view=traffic&range=7d`));
      await expect(page.locator("main")).toContainText("/a");
      await expect(page.getByRole("link", { name: "Authors" })).toHaveCount(links);
    }
  } finally {
    await node.end();
  }
});

test("the filter of readers follows to other views, and says if a site does not name them", async ({ page }) => {
  await open(page, "view=traffic");
  await page.getByTestId("readers").click();
  await page.getByRole("button", { name: /^Subscribers Have/ }).click();
  await expect(page.getByTestId("total-views")).toHaveText("8");
  await page.getByRole("link", { name: "Authors" }).click();
  await expect(page.getByTestId("author-row").getByRole("link")).toHaveText(["Cy Diaz"]);
  await expect(page.getByTestId("untold")).toHaveCount(0);
  await page.getByRole("button", { name: "30 days" }).click();
  await expect(page.getByTestId("untold")).toContainText("No such readers are known before");
  await cluster.send([{ site: "plain.example", url: "/" }]);
  await open(page, "where.reader=subscriber", "plain.example");
  await expect(page.getByTestId("untold")).toContainText("do not say who is a subscriber");
});

test("a goal has its figures, and tables that add up to them", async ({ page }) => {
  await open(page, "view=goals&range=today");
  await expect(page.locator(".figure-value")).toHaveText(["7", "6", "1.9%", "€59.40 + ¥990"]);
  await expect(page.getByTestId("mark").first()).toHaveText("▼ 71% below usual");
  await expect(rows(page, "author")).toHaveText([
    "Ann Lee6806.3%€49.50 + ¥990",
    "Bo Chen42015%€39.60",
    "No story1––€9.90",
  ]);
  await expect(rows(page, "visit_story").last()).toContainText("€9.90");
  expect(
    readFileSync(await (await saveCsv(page, "Subscriptions by story")).path(), "utf8")
      .trim()
      .split("\r\n"),
  ).toEqual([
    "Headline,Story,Conversions,Converting visitors,Conversion rate (%),Revenue EUR,Revenue JPY",
    "Where the budget goes,/budget,4,3,15,39.6,0",
    "Bridge closes,/bridge,2,2,3.333,9.9,990",
    ",No story,1,1,,9.9,0",
  ]);
  await page.getByRole("button", { name: "Tags" }).click();
  await expect(rows(page, "tag")).toHaveText([/^money4/, /^schools4/, /^traffic2/, /^No story1/]);
  await page.getByRole("button", { name: "First page" }).click();
  await expect(rows(page, "visit_entry")).toHaveText([/^\/5/, /^Bridge closes.*ago2/]);
  await expect(rows(page, "tag"), "no rate: not all readers of a tag began there").toHaveText([
    "No tag54€49.50",
    "traffic22€9.90 + ¥990",
  ]);
});

test("authors keep their stories if a choice changes no query", async ({ page }) => {
  await open(page, "view=authors&range=30d");
  const table = page.getByTestId("authors-view");
  await expect(table).toContainText("New stories");
  await table.getByRole("button", { name: "Authors", pressed: true }).click();
  await expect(page).toHaveURL(/=author(&|$)/);
  await expect(table).toContainText("New stories");
});

test("a trial before the launch is no basis for a comparison", async ({ page }) => {
  const site = "launch.example";
  const read = (length: number, daysAgo: number) =>
    Array.from({ length }, () => ({
      site,
      url: "/",
      time: Date.now() - daysAgo * 86_400_000,
      dimensions: { author: "Ann" },
    }));
  await cluster.send([...read(3, 35), ...read(321, 2)]);
  for (const view of ["authors", "traffic"]) {
    await open(page, `view=${view}&range=30d`, site);
    await expect(page.getByRole("main")).toContainText("321");
    await expect(page.locator(".change"), view).toHaveCount(0);
  }
  await expect(page.getByLabel("Figures")).toContainText("hardly counted 30 days before");
  await expect(page.getByTestId("chart").getByRole("img")).not.toHaveAccessibleName(/second line/);
  await open(page, "view=sites&range=30d", site);
  await expect(page.locator(`[data-site="${site}"]`).getByTestId("views")).toHaveText("321");
});

test("a visitor whom two stories of an author have won counts once for the author, live", async ({ page }) => {
  const site = "twice.example";
  const read = (url: string, visitor: string) => ({ site, url, visitor, dimensions: { author: "Ann" } });
  await cluster.send([
    read("/a", "v"),
    read("/b", "v"),
    read("/a", "w"),
    read("/b", "x"),
    read("/c", "y"),
    purchase(site, "/a", "v"),
    purchase(site, "/b", "v"),
  ]);
  await openPurchases(page, site);
  const cells = rows(page, "author").getByRole("cell");
  await expect(cells).toHaveText(["2", "4", "25%"]);
  await cluster.send([purchase(site, "/a", "w")]);
  await expect(cells).toHaveText(["3", "4", "50%"]);
  await rows(page, "author").getByRole("button").click();
  await expect(page.locator(".figure-value")).toHaveText(["3", "2", "50%"]);
});

test("an author without views in the range keeps the conversions", async ({ page }) => {
  const site = "unread.example";
  await cluster.send([
    { site, url: "/a", time: Date.now() - 2 * 86_400_000, dimensions: { author: "Ann" } },
    purchase(site, "/a", "v"),
  ]);
  await openPurchases(page, site);
  await page.getByRole("link", { name: "Authors" }).click();
  await expect(page.getByTestId("author-row")).toHaveText([/^Ann.*01$/]);
});

test("a story of an earlier visit gets the credit, with its headline and author", async ({ page }) => {
  const site = "later.example";
  const dimensions = { visit_entry: "/offer", recent_story: "/storm" };
  await cluster.send([
    {
      site,
      url: "/storm",
      visitor: "v",
      time: Date.now() - 9 * 86_400_000,
      dimensions: { title: "Storm", author: "Ann" },
    },
    ...["v", "w"].map((visitor) => ({ site, url: "/offer", visitor, dimensions })),
    { ...purchase(site, "", "v"), dimensions },
    purchase(site, "/without-storage", "x"),
  ]);
  await openPurchases(page, site);
  await page.setViewportSize({ width: 320, height: 700 });
  await page.getByRole("button", { name: "Last story in 30 days" }).click();
  await expect(rows(page, "recent_story")).toHaveText([/^Storm.*1250%$/, /^No story, or not known1/]);
  await expect(rows(page, "author").first()).toHaveText(/^Ann1/);
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(320);
});

test("the 21st author with several stories has visitors and a rate, too", async ({ page }) => {
  const site = "many.example";
  const events = Array.from({ length: 42 }, (_, n) => [
    { site, url: `/${n}`, visitor: "v", dimensions: { author: `Author ${n % 21}` } },
    purchase(site, `/${n}`, "v"),
  ]);
  await cluster.send(events.flat());
  await openPurchases(page, site);
  const saved = readFileSync(await (await saveCsv(page, "Purchases by author")).path(), "utf8");
  expect(saved.match(/^Author \d+,2,1,100\b/gm)).toHaveLength(21);
  await page.keyboard.press("Escape");
  await page.getByTestId("goal-author").getByRole("button", { name: "Show all" }).click();
  await expect(rows(page, "author").filter({ hasText: /21100%$/ })).toHaveCount(21);
});

test("the stories of a goal are all saved, sorted and shown, however few conversions they have", async ({ page }) => {
  const site = "archive.example";
  const won = Array.from({ length: 2_002 }, (_, n) => purchase(site, `/${n}`, "v"));
  await cluster.send([...won, ...won.slice(1), purchase(site, "", "v")]);
  await openPurchases(page, site);
  const card = page.getByTestId("goal-visit_story");
  const stories = rows(page, "visit_story");
  await expect(stories).toContainText(["1,995 more3,989", "Visit not known1"]);
  expect(readFileSync(await (await saveCsv(page, "Purchases by story")).path(), "utf8")).toContain(",/0,1,1");
  await page.keyboard.press("Escape");
  await card.getByRole("button", { name: "Conversions" }).click();
  await expect(stories.first()).toHaveAttribute("data-value", "/0");
  for (const name of ["Show all", "Show more"]) await card.getByText(name).click();
  await expect(stories).toHaveCount(2_003);
});

test("a goal reaches back, and does not call an unknown visit one without a story", async ({ page }) => {
  await open(page, "view=goals&range=30d");
  await expect(rows(page, "visit_story")).toHaveText([
    /^Derby.*ago9/,
    /^Where/,
    /^Bridge/,
    /^No story1/,
    /^Visit not known72/,
  ]);
});

test("filters of a goal mean the story and the visit that won it", async ({ page }) => {
  await open(page, "view=goals&where.author=Bo+Chen");
  await expect(page.locator(".figure-value")).toHaveText(["4", "3", "15%", "€39.60"]);
  await open(page, "view=goals&where.source=Facebook&where.referrer=facebook.com");
  await expect(page.getByTestId("total-conversions")).toHaveText("2");
  await expect(page.getByTestId("goals-view")).toContainText("Goals ignore the filter by linking site");
  await open(page, "view=goals&where.author=Nobody");
  await expect(page.getByTestId("no-conversions")).toBeVisible();
});

test("with purchases as the measure, the cards say nothing false", async ({ page }) => {
  await open(page, "measure=purchases");
  await expect(page.locator("[data-panel=sources]").getByTestId("entry")).toHaveText([
    /^Google4/,
    /^Facebook2/,
    /^Direct or unknown1/,
  ]);
  await expect(page.getByTestId("url-row").getByRole("link")).toHaveText(["/thanks"]);
  await expect(page.getByRole("main")).not.toContainText(/No links|No sections/);
});

test("an editor picks a page or an event as a goal, sees it live, and removes it", async ({ page }) => {
  await cluster.send([{ url: "/", kind: "Sign up, free" }]);
  await open(page, "view=goals");
  for (const [offer, name, conversions] of [
    ["/thanks 6 views", "Thanks", "6"],
    ["Sign up, free 1 event", "Sign up, free", "1"],
  ] as const) {
    await page.getByRole("button", { name: "Add goal" }).click();
    await page.getByRole("radio", { name: offer }).check();
    await expectAccessible(page);
    await page.getByRole("button", { name: "Save goal" }).click();
    await expect(page.getByRole("button", { name, pressed: true })).toBeVisible();
    await expect(page.getByTestId("total-conversions")).toHaveText(conversions);
  }
  await cluster.send([{ url: "/", kind: "Sign up, free", dimensions: { visit_story: "/derby" } }]);
  await expect(rows(page, "author").first()).toHaveText("Cy Diaz1");
  await page.getByTestId("goal-menu").click();
  await page.getByRole("button", { name: "Remove this goal" }).click();
  await page.getByRole("button", { name: "Remove goal" }).click();
  await expect(page.getByTestId("total-conversions")).toHaveText("7");
});

test("the picker suggests a pattern for the confirmations of a shop", async ({ page }) => {
  const site = "store.example";
  await cluster.send([
    { site, url: "/checkout/order-received/1013", dimensions: { country: "DE" } },
    { site, url: "/checkout/order-received/1016", dimensions: { country: "de" } },
  ]);
  await open(page, "view=goals", site);
  await page.getByRole("radio", { name: "/checkout/order-received/* 2 views of 2 pages" }).check();
  await page.getByRole("button", { name: "Save goal" }).click();
  await expect(page.getByRole("heading", { name: "Order received" })).toBeVisible();
  await expect(page.getByTestId("total-conversions")).toHaveText("2");
  await expect(rows(page, "country")).toHaveText([/Germany2/]);
  await open(page, "view=traffic&where.country=DE", site);
  await expect(page.getByTestId("total-views")).toHaveText("2");
});

test("the new views fit a small phone, and are accessible in the dark", async ({ page }) => {
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 320, height: 700 });
  for (const [view, last] of [
    ["now", "mark"],
    ["traffic", "mark"],
    ["goals", "mark"],
    ["authors", "author-row"],
  ] as const) {
    await open(page, view === "now" ? "" : `view=${view}&range=today`);
    await expect(page.getByTestId(last).first()).toBeVisible();
    const widths = await page.evaluate(() =>
      [document.documentElement, ...document.querySelectorAll(".table-scroll")].map(
        (box) => box.scrollWidth - box.clientWidth,
      ),
    );
    expect(Math.max(...widths), view).toBe(0);
    await expectAccessible(page);
  }
});

test("a chosen range ends at its time, also on a page that was opened before", async ({ page }) => {
  const today = localDate();
  await page.clock.install({ time: Date.now() - 5 * 3_600_000 });
  await open(page, `range=${today}T06:00..${today}T10:00`);
  await expect(page.getByTestId("active")).toBeVisible();
  await page.clock.setSystemTime(Date.now());
  await expect(page.getByTestId("total-views")).toHaveText("220");
});
