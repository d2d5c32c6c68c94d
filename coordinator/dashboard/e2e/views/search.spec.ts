// The search for pages, and the text that people type while answers arrive.

import { setTimeout as pause } from "node:timers/promises";
import { type Page, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { SITE, TestCluster } from "../support/cluster";
import { Dashboard } from "../support/dashboard";

const DAY = 86_400_000;
const HEADLINE = "Mayor resigns over harbour";
/** Gaps between keys, around the pause after which a search starts. */
const GAPS_MS = [150, 183, 186, 190, 195, 200, 210, 230, 260, 300];

function view(url: string, title: string, daysAgo = 0) {
  const time = Date.now() - daysAgo * DAY;
  return { url, time, visitor: "a", dimensions: { title, published_at: new Date(time).toISOString() } };
}

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await TestCluster.single("--accept-late", "50d");
  await cluster.send([
    view("/mayor", HEADLINE),
    view("/ferry", "The ferry’s last trip", 3),
    view("/tram", "Last tram leaves", 40),
    view("/checkout", "How to pay"),
    view(`https://shop.${SITE}/checkout`, "Your basket"),
  ]);
});
test.afterAll(() => cluster.end());

/** Types like a person. Each key comes with a new view, so answers keep arriving. */
async function typeSlowly(page: Page, text: string): Promise<void> {
  for (const [at, key] of [...text].entries()) {
    await page.keyboard.type(key);
    await Promise.all([pause(GAPS_MS[at % GAPS_MS.length]), cluster.send([view("/mayor", HEADLINE)])]);
  }
}

test("the search keeps each letter from the key / on, while answers arrive", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "", "now");
  await dashboard.settled();
  // The first letters arrive before the view's script. Some of them are shortcuts.
  let release = () => {};
  const typed = new Promise<void>((resolve) => (release = resolve));
  await page.route("**/assets/*.js", (route) => typed.then(() => route.fallback()));
  await page.keyboard.type("/Mayor");
  release();
  await typeSlowly(page, HEADLINE.slice(5));
  await expect(page.getByRole("searchbox")).toHaveValue(HEADLINE);
  await expect(page).toHaveURL(/search=Mayor\+resigns\+over\+harbour/);
  await expect(dashboard.rows()).toContainText([HEADLINE]);
  await page.goBack();
  await expect(page.getByRole("searchbox")).toHaveValue("");
});

test("a filter, a note and a field of Events keep their text while answers arrive", async ({ page }) => {
  await Dashboard.open(page, cluster);
  await page.getByRole("button", { name: "Filter", exact: true }).click();
  await page.getByRole("button", { name: "Add note" }).click();
  async function expectKept(label: string) {
    const field = page.getByLabel(label, { exact: true });
    await field.focus();
    await typeSlowly(page, "/a b/cd");
    await expect(field).toHaveValue("/a b/cd");
  }
  await expectKept("Note");
  await expectKept("Value");
  await Dashboard.open(page, cluster, "", "events");
  await expectKept("Page");
});

test("an opened event stays while newer ones fill the list", async ({ page }) => {
  const site = "busy.example";
  await cluster.send([{ site, url: "/first" }]);
  await Dashboard.openSite(page, cluster, site);
  await page.goto(cluster.url(`/?site=${site}&view=events`));
  await page.getByTestId("event").getByRole("button").click();
  for (let batch = 1; batch <= 10; batch++) {
    await cluster.send(Array.from({ length: 50 }, (_, n) => ({ site, url: `/${batch}/${n}` })));
    await expect(page.getByTestId("event")).toHaveCount(1 + 50 * batch);
  }
  await expect(page.getByRole("button", { name: "/first" })).toHaveAttribute("aria-expanded", "true");
});

test("the search finds stories of other times, and links without https://", async ({ page }) => {
  await Dashboard.open(page, cluster);
  const search = page.getByRole("searchbox");
  const others = page.getByTestId("other-pages");
  await search.fill("LAST");
  await expect(others.getByRole("link")).toContainText(["The ferry’s last trip", "Last tram leaves"]);
  await expectAccessible(page);
  await search.fill("submarine");
  await expect(others).toContainText("no such page either");
  for (const [typed, headline] of [
    ["ferry's trip", "The ferry’s last trip"],
    [`${SITE}/tram?utm_source=mail`, "Last tram leaves"],
    [`shop.${SITE}/checkout`, "Your basket"],
    [`https://shop.${SITE}/checkout?utm_source=mail`, "Your basket"],
  ] as const) {
    await Dashboard.open(page, cluster);
    await search.fill(typed);
    await search.press("Enter");
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(headline);
    await expect(page.getByTestId("total-views")).toHaveText("1");
  }
  await page.goto(cluster.url(`/?site=${SITE}&view=url`));
  await page.getByLabel("Link of the page").fill(`shop.${SITE}/checkout`);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Your basket");
});

test("a phone shows the field of the search and its results", async ({ page }) => {
  await page.setViewportSize({ width: 390, height: 664 });
  await Dashboard.open(page, cluster, "", "now");
  await page.getByRole("button", { name: "Find a page" }).click();
  await expect(page.getByRole("searchbox")).toBeFocused();
  await page.keyboard.type("ferry");
  await expect(page.getByTestId("other-pages").getByRole("link")).toBeInViewport({ ratio: 1 });
  await expect(page.getByRole("searchbox")).toBeInViewport({ ratio: 1 });
});
