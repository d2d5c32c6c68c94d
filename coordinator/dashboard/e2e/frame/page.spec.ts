// Page: loaded resources, speed, small screens, keyboard and accessibility.

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { Dashboard, VIEWS } from "../support/dashboard";
import { TestCluster } from "../support/cluster";

const PHONE = { width: 390, height: 844 };
const FIRST_PAINT_MS = 1_000;
const MANY_URLS = 10_000;
const RESPONSIVE_MS = 500;

test("an empty cluster shows a curl line that makes the page go live", async ({ page }) => {
  const cluster = await TestCluster.single();
  try {
    const dashboard = await Dashboard.open(page, cluster);
    const line = (await dashboard.curl().textContent()) ?? "";
    expect(line).toMatch(/^curl /);
    await dashboard.mark();
    await promisify(execFile)("sh", ["-c", line]);
    await expect(dashboard.rows()).toHaveCount(1);
    await dashboard.expectMarked();
  } finally {
    await cluster.end();
  }
});

test.describe("with some events", () => {
  let cluster: TestCluster;
  test.beforeAll(async () => {
    cluster = await TestCluster.single();
    const events = Array.from({ length: 60 }, (_, n) => ({
      url: `/page/${n % 12}`,
      visitor: `v${n}`,
      dimensions: {
        referrer: n % 3 === 0 ? "news.example" : "search.example",
        country: n % 2 === 0 ? "DE" : "FR",
        device: n % 4 === 0 ? "mobile" : "desktop",
      },
      values: { load_ms: 100 + n },
    }));
    await cluster.send(events);
  });
  test.afterAll(() => cluster.end());

  test("the page uses no other host, and paints soon", { tag: "@timed" }, async ({ page }) => {
    const hosts = new Set<string>();
    page.on("request", (request) => hosts.add(new URL(request.url()).host));
    for (const view of VIEWS) {
      const dashboard = await Dashboard.open(page, cluster, "", view);
      await dashboard.settled();
    }
    expect([...hosts]).toEqual([cluster.http]);

    const paint = await page.evaluate(() => performance.getEntriesByName("first-contentful-paint")[0]?.startTime);
    console.log(`first contentful paint after ${Math.round(paint ?? Number.NaN)} ms`);
    expect(paint).toBeLessThan(FIRST_PAINT_MS);
  });

  test("on a phone nothing is wider than the screen", async ({ page }) => {
    await page.setViewportSize(PHONE);
    for (const view of VIEWS) {
      const dashboard = await Dashboard.open(page, cluster, "", view);
      await dashboard.settled();
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      expect(width, view).toBeLessThanOrEqual(PHONE.width);
    }
  });

  test("the cards of site and page views leave no holes", async ({ page }) => {
    for (const view of ["now", "traffic", "url"] as const) {
      const dashboard = await Dashboard.open(page, cluster, "", view);
      await dashboard.settled();
      const holes = await page.evaluate(() => {
        const cards = [...document.querySelectorAll(".view .panel")].map((card) => card.getBoundingClientRect());
        const right = Math.max(...cards.map((card) => card.right));
        const bottom = Math.max(...cards.map((card) => card.bottom));
        const isCovered = (x: number, y: number) =>
          x > right ||
          y > bottom ||
          cards.some((card) => card.left <= x && x <= card.right && card.top <= y && y <= card.bottom);
        // The points are just beyond the gap to the right of a card, and below it.
        return cards.filter(
          (card) => !isCovered(card.right + 16, card.top + 2) || !isCovered(card.left + 2, card.bottom + 16),
        ).length;
      });
      expect(holes, view).toBe(0);
    }
  });

  test("a row is reached by Tab and an arrow key, and Enter filters by it", async ({ page }) => {
    const dashboard = await Dashboard.open(page, cluster);
    await expect(dashboard.entry("news.example")).toBeVisible();
    await dashboard.tabTo(dashboard.entry("search.example"));
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("Enter");
    await expect(dashboard.chip("news.example")).toBeVisible();
  });

  test("a view does not dim when a card finds another dimension", async ({ page }) => {
    await page.addInitScript(() => {
      const observer = new MutationObserver(
        () => document.querySelector(".is-old") && document.body.setAttribute("data-dimmed", ""),
      );
      observer.observe(document, { subtree: true, attributeFilter: ["class"] });
    });
    await Dashboard.open(page, cluster, "", "traffic");
    await expect(page.getByTestId("table-referrer")).toContainText("news.example");
    expect(await page.locator("body").getAttribute("data-dimmed")).toBeNull();
  });

  for (const colorScheme of ["light", "dark"] as const) {
    test(`axe finds nothing in ${colorScheme}`, async ({ page }) => {
      await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
      for (const view of VIEWS) {
        const dashboard = await Dashboard.open(page, cluster, "", view);
        await dashboard.settled();
        await test.step(view, () => expectAccessible(page));
      }
    });
  }
});

test(`with ${MANY_URLS} URLs the page responds within ${RESPONSIVE_MS} ms`, { tag: "@timed" }, async ({ page }) => {
  const cluster = await TestCluster.single();
  try {
    for (let from = 0; from < MANY_URLS; from += 1_000) {
      await cluster.send(
        Array.from({ length: 1_000 }, (_, n) => ({
          url: `/many/${from + n}`,
          visitor: `${n}`,
          dimensions: { country: n % 2 === 0 ? "DE" : "FR", referrer: "news.example" },
        })),
      );
    }
    const dashboard = await Dashboard.open(page, cluster);
    await expect(dashboard.rows()).not.toHaveCount(0);
    await dashboard.settled();
    // The median is compared, because other processes may delay single clicks.
    const took: number[] = [];
    for (let click = 0; click < 5; click++) {
      await expect(dashboard.entry("FR")).toBeVisible();
      // New events arrive during the click.
      const sending = cluster.send(Array.from({ length: 1_000 }, (_, n) => ({ url: `/many/${n}`, visitor: "again" })));
      took.push(await dashboard.timeToChip("FR"));
      await sending;
      await dashboard.chip("FR").click();
      await expect(dashboard.chip("FR")).toHaveCount(0);
    }
    took.sort((a, b) => a - b);
    console.log(`clicks show after ${took.map(Math.round).join(", ")} ms with ${MANY_URLS} URLs`);
    expect(took[2]).toBeLessThan(RESPONSIVE_MS);
  } finally {
    await cluster.end();
  }
});
