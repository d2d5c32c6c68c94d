// Questions of an editor and of a shop's owner. Each is answered within two clicks from the first screen.

import { readFileSync } from "node:fs";
import { type Page, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { type Event, SITE, TestCluster } from "../support/cluster";
import { choose, saveCsv, useAssets } from "../support/dashboard";
import { AT_NOON, localDate } from "../support/noon";

const SHOP = "shop.example";
const MINUTE = 60_000;
const DAY = 1_440 * MINUTE;
const NOW = Date.now();
const WHALE = {
  title: "A whale <b>swims</b> in",
  tag: "sea",
  published_at: new Date(NOW - 120 * MINUTE).toISOString().replace(/\.\d+/, ""),
};

function repeat(length: number, event: Event): Event[] {
  return Array.from({ length }, (_, n) => ({ ...event, visitor: `${event.visitor} ${n}` }));
}

/** Each week has 400 views. Today 600 more come from Reddit, and 50 read the ferry's story. */
function newspaper(): Event[] {
  const ferry = (views: number, dimensions: Record<string, string>, kind = "view") =>
    repeat(views, {
      url: "/ferry",
      kind,
      visitor: "ferry",
      time: NOW,
      dimensions: { ...WHALE, title: "Ferry", ...dimensions },
    });
  return [
    ...[0, 7, 14, 21, 28, 35].flatMap((days) =>
      ["", "Google"].flatMap((visit_source) =>
        repeat(200, {
          url: "/",
          visitor: visit_source,
          time: NOW - days * DAY - 60 * MINUTE,
          dimensions: { visit_source },
        }),
      ),
    ),
    ...repeat(600, {
      url: "/whale",
      visitor: "whale",
      time: NOW - 60 * MINUTE,
      dimensions: { ...WHALE, visit_source: "Reddit" },
    }),
    ...ferry(15, { previous_url: "/" }),
    ...ferry(10, { previous_url: "/", visit_source: "Google" }),
    ...ferry(20, { visit_source: "Google" }),
    ...ferry(5, { previous_url: "/whale", visit_source: "Reddit" }),
    ...ferry(5, { depth_marks: "0-0" }, "engage"),
    ...ferry(45, { depth_marks: "0-25" }, "engage"),
    ...ferry(5, { depth_marks: "50-50" }, "engage"),
    ...ferry(10, { depth_marks: "50-100" }, "engage"),
  ];
}

/** Returns visits to a product, with the numbers of those who reach it, the cart, the checkout and the purchase. */
function shoppers(visit_source: string, visit_channel: string, product: string, counts: number[]): Event[] {
  const url = `/products/${product}`;
  const visit = { visit_source, visit_channel, visit_entry: url, channel: "internal" };
  const steps: Event[] = [
    { url, dimensions: { ...visit, channel: visit_channel, author: "The shop" } },
    { url, kind: "add_to_cart" },
    { url: "/checkout" },
    { url: "/thanks", kind: "purchase", dimensions: { ...visit, currency: "EUR" }, values: { revenue_cents: 2_200 } },
  ];
  return steps.flatMap((step, at) =>
    repeat(counts[at] ?? 0, {
      site: SHOP,
      visitor: visit_channel,
      time: NOW - (10 - at) * MINUTE,
      dimensions: visit,
      ...step,
    }),
  );
}

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await TestCluster.single("--accept-late", "70d", "--add-dimensions", "plan", ...AT_NOON);
  await cluster.send([
    ...newspaper(),
    ...shoppers("Google", "paid search", "lamp", [41, 35, 5, 3]),
    ...shoppers("Google", "search", "chair", [29, 25, 5, 1]),
    ...shoppers("Pinterest", "social", "lamp", [30, 20]),
  ]);
  await addGoal(SHOP, [{ url: "/products/*" }, { kind: "add_to_cart" }, { url: "/checkout" }]);
});
test.afterAll(() => cluster.end());
test.beforeEach(({ page }) => useAssets(page));

async function addGoal(site: string, steps: object[] = []): Promise<void> {
  const body = JSON.stringify({ name: "Orders", kind: "purchase", steps });
  expect((await fetch(cluster.url(`/v1/goals?site=${site}`), { method: "POST", body })).ok).toBe(true);
}

const open = (page: Page, site: string, query = "") => page.goto(cluster.url(`/?site=${site}&${query}`));
const link = (page: Page, name: string) => page.getByRole("link", { name, exact: true });
const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
const rows = (page: Page, dimension: string) => page.getByTestId(`goal-${dimension}`).getByTestId("goal-row");

test("Now and Traffic say why today is unusual, and a click sets that filter", async ({ page }) => {
  for (const query of ["", "range=today"]) {
    await open(page, SITE, query);
    const reason = page.getByTestId("reason");
    await expect(reason).toHaveText(
      /^650 more views than usual, 6[01]0 of them from Reddit, mostly to “A whale <b>swims<\/b> in”\.$/,
    );
    await expectAccessible(page);
    await reason.getByRole("button").click();
    await expect(page.getByTestId("chip")).toContainText(["Source Reddit", "Page /whale"]);
  }
  await expect(page.getByTestId("total-views")).toHaveText("600");
});

test("amounts in several currencies have no sum, until a filter chooses one", async ({ page }) => {
  const site = "currencies.example";
  const order = { site, url: "/thanks", kind: "purchase", time: NOW - 10 * MINUTE };
  await cluster.send([
    { site, url: "/thanks", time: order.time },
    { ...order, dimensions: { currency: "EUR" }, values: { revenue_cents: 990 } },
    { ...order, dimensions: { currency: "JPY" }, values: { revenue_cents: 1_500 } },
  ]);
  await open(page, site, "view=traffic&range=today&measure=revenue_cents");
  await expect(page.getByTestId("total-revenue_cents")).toHaveText("–");
  await expect(page.getByTestId("url-row").getByTestId("revenue_cents")).toHaveText(["–"]);
  await expect(page.getByTestId("traffic-view")).toContainText("several currencies");
  await expect(page.getByTestId("traffic-view")).not.toContainText(/NaN|Nothing was counted/);
  await page.getByTestId("table-currency").getByRole("button", { name: "EUR" }).click();
  await expect(page.getByTestId("total-revenue_cents")).toHaveText("990");
});

test("sales that stop while views go on have a reason, which is no filter", async ({ page }) => {
  const site = "broken.example";
  await cluster.send(
    [0, 7, 14, 21, 28, 35].flatMap((days) =>
      [30, 90, 150].flatMap((minutes) => {
        const view = { site, url: "/", visitor: "v", time: NOW - days * DAY - minutes * MINUTE };
        return [...repeat(100, view), ...repeat(days && 20, { ...view, kind: "purchase" })];
      }),
    ),
  );
  await addGoal(site);
  for (const query of ["", "range=today", "view=goals&range=today"]) {
    await open(page, site, query);
    await expect(page.getByTestId("reason"), query).toHaveText(/^60 fewer conversions than usual.*while views go on/);
    await expect(page.getByTestId("reason").getByRole("button")).toHaveCount(0);
  }
});

test("one click shows where the readers of a story come from, and where they stop", async ({ page }) => {
  await open(page, SITE);
  await expect(page.getByTestId("story").locator(".source")).toHaveText("Homepage");
  await link(page, "Ferry").click();
  await expect(page.getByTestId("origin")).toHaveText(["Homepage2550.0%", "Google2040.0%", `${WHALE.title}510.0%`]);
  await expect(page.getByTestId("depth")).toContainText("60% stop in the second quarterOf 50 measured views");
  await expect(page.getByTestId("depth").getByRole("listitem")).toHaveText([/r10%/, /r60%/, /r10%/, /r0%/, /end20%/]);
  await expect(page.locator("[data-panel=content], [data-panel=own]"), "it has one tag, and no plan").toHaveCount(0);
  await expectAccessible(page);
});

test("the chart of a story begins at its publication", async ({ page }) => {
  await open(page, SITE, "view=url&url=/whale");
  await expect(page.locator(".chart-range")).toHaveText(/^since /);
  const steps = readFileSync(await (await saveCsv(page, "Views over time")).path(), "utf8")
    .trim()
    .split("\n")
    .slice(1);
  expect([25, 26], "two hours in steps of five minutes").toContain(steps.length);
});

test("two clicks show if the ads sold, and a large source without a sale has a row", async ({ page }) => {
  await open(page, SHOP);
  await link(page, "Goals").click();
  await expect(rows(page, "visit_source")).toHaveText(["Google4705.7%€88.00", "Pinterest0300%–"]);
  await button(page, "Channels").click();
  await expect(rows(page, "visit_channel")).toHaveText([
    "Paid search3417.3%€66.00",
    "Search1293.4%€22.00",
    "Social0300%–",
  ]);
  // For many days, its visitors take a further query.
  await open(page, SHOP, "view=goals&range=30d");
  await expect(rows(page, "visit_source")).toHaveText(["Google4705.7%€88.00", "Pinterest0300%–"]);
});

test("one click shows the step at which buyers leave, and it follows the filters", async ({ page }) => {
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 320, height: 700 });
  await open(page, SHOP);
  await link(page, "Goals").click();
  const words = page.getByTestId("funnel-words");
  await expect(words).toContainText("Most are lost after add_to_cart70 of 80 visitors did not go on to /checkout.");
  await expect(page.getByTestId("funnel-step")).toHaveText([
    "/products/*100 visitors 20% leave",
    "add_to_cart80 visitors 88% leave",
    "/checkout10 visitors 60% leave",
    "Orders4 visitors",
  ]);
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(320);
  await expectAccessible(page);
  await rows(page, "visit_source").last().getByRole("button").click();
  await expect(words).toContainText("20 of 20 visitors");
  await open(page, SHOP, "view=goals&where.currency=EUR");
  await expect(page.getByTestId("funnel-step").nth(2), "a buyer in dollars would not be lost").not.toContainText(
    "leave",
  );
  await expect(page.getByTestId("funnel")).toContainText("only to the last step");
  await open(page, SHOP, "view=goals&range=yesterday");
  await expect(words).toHaveText("No visitor took the first step yesterday.");
});

test("an editor adds, orders and removes the steps of a goal", async ({ page }) => {
  const site = "steps.example";
  await cluster.send(shoppers("", "direct", "lamp", [9, 5, 3, 2]).map((event) => ({ ...event, site })));
  await open(page, site, "view=goals");
  await expect(page.getByTestId("goal-picker")).toContainText("What brings your sales");
  await page.getByRole("radio", { name: "purchase" }).check();
  await button(page, "Save goal").click();
  await button(page, "Add steps").click();
  await expect(page.locator('option[value="/products/*"], option[value="add_to_cart"]')).toHaveCount(2);
  const fields = page.getByRole("dialog").getByRole("combobox");
  for (const [at, text] of ["add_to_cart", "/products/*", `https://${site}/checkout`, "twice", "twice"].entries())
    await fields.nth(at).fill(text);
  await expect(fields, "there is no sixth step").toHaveCount(5);
  await button(page, "Save steps").click();
  await button(page, "Save steps anyway").click();
  await expect(page.getByRole("dialog")).toContainText("“Step 5” repeats a step");
  await expectAccessible(page);
  for (const name of ["Remove step 5", "Remove step 4", "Move step 2 up", "Save steps"])
    await button(page, name).click();
  await expect(page.getByTestId("funnel-step")).toContainText([
    "/products/*9",
    "add_to_cart5",
    "/checkout3",
    "Purchases2",
  ]);
  for (const name of ["Edit steps", "Remove step 1", "Save steps"]) await button(page, name).click();
  await expect(page.getByTestId("funnel-step")).toHaveText([/^add_to_cart5/, /^.checkout3/, /^Purchases2/]);
  for (const name of ["Edit steps", "Remove step 1", "Remove step 1", "Save steps"]) await button(page, name).click();
  await expect(button(page, "Add steps")).toBeVisible();
  await expect(page.getByTestId("funnel")).toHaveCount(0);
});

test("a site without stories credits first pages, shows revenue and its own events, and has no Authors", async ({
  page,
}) => {
  await open(page, SHOP);
  await expect(page.getByTestId("goal-today")).toContainText(/4 €88.00.*3 began on “.products.lamp”/);
  await expect(link(page, "Authors")).toHaveCount(0);
  await link(page, "Traffic").click();
  await expect(page.getByTestId("total-revenue")).toHaveText("€88.00");
  await button(page, "Own events").click();
  await expect(page.getByTestId("table-kind").locator(".entry")).toHaveText(["add_to_cart80", "purchase4"]);
  await link(page, "Goals").click();
  await expect(rows(page, "visit_entry")).toHaveText([/^.products.lampThe shop3/, /^.products.chairThe shop1/]);
  await expect(page.getByRole("main")).not.toContainText(/stor(y|ies)/i);
  await link(page, "/products/lamp").click();
  await expect(page.getByLabel("Figures")).toContainText("Orders3Revenue€66.00");
  await choose(page.getByTestId("site"), SITE);
  await expect(link(page, "Authors")).toBeVisible();
});

test("a site without stories keeps Authors if it has several, and a page shows its own dimensions", async ({
  page,
}) => {
  const site = "manual.example";
  await cluster.send(
    ["Ann", "Ben"].map((author) => ({ site, url: "/install", dimensions: { author, title: "Install", plan: author } })),
  );
  await open(page, site, "view=url&url=/install");
  await expect(page.locator("[data-panel=own]").getByTestId("entry")).toHaveText([/^Ann1/, /^Ben1/]);
  await expect(link(page, "Authors")).toBeVisible();
  await link(page, "Goals").click();
  await expect(page.getByTestId("goal-picker")).toContainText("What brings your sales");
});

test("a channel counts whole visits and their conversions, as a source does", async ({ page }) => {
  await open(page, SHOP, "view=traffic");
  const entries = page.locator("[data-panel=sources]").getByTestId("entry");
  await expect(entries).toHaveText([/^Google80/, /^Pinterest30/]);
  await button(page, "Channels").click();
  await expect(entries).toHaveText([/^Paid search46/, /^Search34/, /^Social30/]);
  await entries.first().click();
  await expect(page.getByTestId("total-views")).toHaveText("46");
  await expect(page.getByTestId("total-conversions")).toHaveText("3");
});

test("a filter with contains ignores capitals, and says if nothing matches", async ({ page }) => {
  await open(page, SHOP, "view=traffic&where.visit_source*=gOOg");
  await expect(page.getByTestId("total-views")).toHaveText("80");
  await open(page, SHOP, "view=traffic&where.visit_source*=bing");
  await expect(page.getByTestId("chart")).toContainText("Nothing matches the filter");
  await expect(page.getByRole("main")).not.toContainText("Nothing was counted");
});

test("31 days are compared with the 31 days before them", async ({ page }) => {
  const site = "month.example";
  const days = Array.from({ length: 64 }, (_, ago) =>
    repeat(ago === 30 ? 310 : 10, { site, url: "/", time: NOW - ago * DAY }),
  );
  await cluster.send(days.flat());
  await open(page, site, `range=${localDate(31)}..${localDate(1)}`);
  await expect(page.locator(".change").first()).toHaveAttribute("title", "610, and 310 31 days before");
});

test("only an estimated row has the sign of an estimate", async ({ page }) => {
  const site = "large.example";
  await cluster.send([...repeat(2_300, { site, url: "/many" }), ...repeat(841, { site, url: "/few" })]);
  await open(page, site, "view=traffic");
  await expect(page.getByTestId("url-row")).toHaveText([/≈/, /^[^≈]*841841[^≈]*$/]);
});

/** Runs in the page. Logs each card of Now that leaves its first place or size. */
function watchCards(): void {
  const boxes = new WeakMap<Element, string>();
  new MutationObserver(() => {
    for (const card of document.querySelectorAll(".now > .panel")) {
      const { top, bottom } = card.getBoundingClientRect();
      const box = `${Math.round(top)} to ${Math.round(bottom)}`;
      if (box !== (boxes.get(card) ?? box)) console.error(`${card.ariaLabel}: ${boxes.get(card)}, then ${box}`);
      boxes.set(card, box);
    }
  }).observe(document, { subtree: true, childList: true, characterData: true });
}

test("no card of Now grows or moves while its numbers arrive", async ({ page }) => {
  const moves: string[] = [];
  page.on("console", (message) => message.type() === "error" && moves.push(message.text()));
  await page.addInitScript(watchCards);
  for (const width of [1440, 390]) {
    for (const site of [SITE, SHOP]) {
      await page.goto("about:blank");
      await page.setViewportSize({ width, height: 900 });
      await open(page, site);
      await expect(page.getByTestId("usual")).toContainText(/from Reddit|no usual yet/);
    }
  }
  expect(moves).toEqual([]);
});
