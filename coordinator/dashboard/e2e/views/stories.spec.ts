// Questions of a newsroom about stories, days and authors, on a wide screen and on a phone.

import { readFileSync } from "node:fs";
import { type Page, expect, test } from "@playwright/test";
import { type Event, SITE, TestCluster } from "../support/cluster";
import { choose, saveCsv, useAssets } from "../support/dashboard";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const NOW = Math.floor(Date.now() / (5 * MINUTE)) * 5 * MINUTE;
const YESTERDAY = (Math.floor(NOW / DAY) - 1) * DAY;

/** Returns the views of a story, all ten minutes after its publication. */
function story(url: string, published: number, views: number, author: string, section: string): Event[] {
  const dimensions = {
    title: `Headline of ${url}`,
    author,
    section,
    published_at: new Date(published).toISOString().replace(".000", ""),
  };
  return Array.from({ length: views }, (_, n) => ({
    url,
    visitor: `${url} ${n}`,
    time: published + 10 * MINUTE,
    dimensions,
    values: { visit_view: 1 },
  }));
}

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await TestCluster.single("--accept-late", "40d");
  const first = story("/first", NOW - 20 * HOUR, 1, "Ann", "sport");
  const hit = story("/hit", NOW - HOUR, 40, "Bo", "sport");
  const day = (time: number, views: number): Event[] =>
    Array.from({ length: views }, (_, n) => ({
      site: "days.example",
      url: "/",
      visitor: `${n}`,
      time: time + 9 * HOUR,
    }));
  await cluster.send([
    ...first,
    // 10, 12, ... 30 views: the median is 20.
    ...Array.from({ length: 11 }, (_, n) =>
      story(`/sport/${n}`, NOW - (5 + (n % 2)) * HOUR, 10 + 2 * n, "Ann", "sport"),
    ).flat(),
    ...hit,
    ...hit.slice(0, 30).map(({ visitor: _, values: __, ...view }) => ({ ...view, kind: "view_continued" })),
    ...hit.slice(0, 1).map((view) => ({ ...view, kind: "engage", values: { engaged_ms: 20 * MINUTE } })),
    ...story("/flop", NOW - HOUR, 3, "=Cy", "culture"),
    // The first day of the site does not count. The median of the others is 30.
    ...[12, 20, 30, 40, 500].flatMap((views, weeks) => day(YESTERDAY - 7 * weeks * DAY, views)),
    ...story("/only", NOW - 2 * HOUR, 1, "", "")
      .concat(story("/next", NOW - HOUR, 2, "", ""))
      .map((view) => ({ ...view, site: "young.example" })),
  ]);
});
test.afterAll(() => cluster.end());

async function open(page: Page, query: string, site = SITE): Promise<void> {
  await useAssets(page);
  await page.goto(cluster.url(`/?site=${site}&${query}`));
}

for (const width of [1440, 390]) {
  test(`an editor sees at ${width} px if a story, a day and an author do well`, async ({ page }) => {
    await page.setViewportSize({ width, height: 900 });
    const usual = page.getByTestId("usual");
    const expectToFit = async () => expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(width);
    await open(page, "view=traffic");
    await page.getByTestId("table-url").getByRole("link", { name: "Headline of /hit" }).click();
    await expect(usual).toContainText(
      /Better than usual40 views in its first 1 h.*Usual at that age: 9 to 36\..*11 other stories of the section sport/,
    );
    await expect(usual.locator(".uplot")).toBeVisible();
    await expectToFit();

    await page.getByRole("link", { name: "Authors" }).click();
    const names = page.getByTestId("author-row").getByRole("link");
    await expect(names).toHaveText(["Ann", "Bo", "=Cy"]);
    await expect(page.getByTestId("author-row").nth(1).getByRole("cell")).toHaveText(
      width > 640 ? ["1", "1", "40", "40", "20 min", "30 s", "25%"] : ["40", "40"],
    );
    await (width > 640
      ? page.getByRole("button", { name: "Exit rate" }).click()
      : choose(page.getByTestId("columns"), "Exit rate"));
    await expect(names).toHaveText(["Ann", "=Cy", "Bo"]);
    await page.getByRole("button", { name: "Exit rate" }).click();
    await expect(names).toHaveText(["Bo", "Ann", "=Cy"]);
    await expectToFit();
    const saving = saveCsv(page, "Authors");
    expect(
      readFileSync(await (await saving).path(), "utf8")
        .trim()
        .split("\r\n"),
    ).toEqual([
      "Author,Stories,New stories,Views,Visitors,Time spent (minutes),Time per view (minutes),Exit rate (%)",
      "Bo,1,1,40,40,20,0.5,25",
      "Ann,12,12,221,221,,,100",
      "'=Cy,1,1,3,3,,,100",
    ]);
    await page.getByRole("button", { name: "Sections" }).click();
    await names.getByText("culture").click();
    await page.getByTestId("table-url").getByRole("link", { name: "Headline of /flop" }).click();
    // The section has too few stories. The site has the same eleven, because /hit is too young.
    await expect(usual).toContainText(/Weaker than usual3 views.*9 to 36\..*11 other stories of the site/);

    const day = new Date(YESTERDAY).toISOString().slice(0, 10);
    await open(page, `view=traffic&range=${day}..${day}&versus=week`, "days.example");
    await choose(page.getByTestId("versus"), "Against the usual");
    await expect(page.getByTestId("mark").first()).toHaveText("▼ 60% below usual");
    await expect(page.getByTestId("mark").first()).toHaveAttribute("title", "12. Usual: 17 to 48");
    await expect(page.getByTestId("chart").getByRole("img")).toHaveAccessibleName(/shows the usual/);
    await expectToFit();
  });
}

test("exit pages sort by their rate, without pages of a few readers", async ({ page }) => {
  await open(page, "panel.visits=exit");
  const panel = page.getByTestId("visit-pages");
  await panel.getByRole("button", { name: "Exit rate" }).click();
  await expect(panel).toContainText("Pages with at least 10 views");
  await panel.getByRole("button", { name: "Show all" }).click();
  await expect(panel.getByTestId("visit-page")).toHaveCount(12);
  await expect(panel.getByTestId("visit-page").last()).toContainText(/\/hit.*1025%/);
});

test("a young site is told what a comparison still needs", async ({ page }) => {
  const usual = page.getByTestId("usual");
  await open(page, "view=url&url=/next", "young.example");
  await expect(usual).toContainText(/2 views in its first 1 h.*There is no usual yet/);
  await open(page, "view=url&url=/only", "young.example");
  await expect(usual).toContainText("published before the site’s stories were counted");
  await open(page, "", "young.example");
  await expect(usual).toContainText(/It takes 3 earlier \w+days that were counted in full, and there are none/);
  await page.getByRole("link", { name: "Authors" }).click();
  await page.getByRole("button", { name: "24 hours" }).click();
  await expect(page.getByTestId("authors-view")).toContainText("No authors yet. The tracker finds them");
});

test("a card without an answer says so", async ({ page }) => {
  await page.route(/Analytics\/Subscribe/, () => undefined);
  await open(page, "view=traffic");
  await expect(page.getByTestId("table-country").getByText("Waiting for the numbers")).toBeVisible();
  await open(page, "view=traffic&range=today&versus=week");
  await expect(page.getByRole("region", { name: /over time/ }).getByText("Waiting for the numbers")).toBeVisible();
});

test("each co-author has the views of a story, and a link under its headline", async ({ page }) => {
  await cluster.send(
    story("/joint", NOW - HOUR, 3, "Ann Lee, Bo Chen", "").map((view) => ({ ...view, site: "joint.example" })),
  );
  await open(page, "view=url&url=/joint&range=24h", "joint.example");
  await expect(page.getByTitle("All pages of this author")).toHaveText(["Ann Lee", "Bo Chen"]);
  await page.getByRole("link", { name: "Bo Chen" }).click();
  await expect(page.getByTestId("url-row").getByTestId("views")).toHaveText(["3"]);
});

test("times of publication and clicks on links are neither cards nor charts, and have names as filters", async ({
  page,
}) => {
  await open(page, "panel.content=section&where.published_at=2026-12-24T18:05:00Z&where.previous_url=/caf%25C3%25A9");
  await expect(page.getByTestId("chip")).toContainText(["Published 24 Dec 2026, 18:05", "Previous page /café"]);
  await expect(page.locator("[data-panel=content] .panel-tabs button")).toHaveText([
    "Sections",
    "Authors",
    "Tags",
    "Headlines",
    "Currency",
    "First pages",
    "Last stories",
    "Last stories of 30 days",
  ]);
  await expect(page.getByTestId("chart").locator(".panel-tabs")).toContainText("Shares");
  await expect(page.getByTestId("chart").locator(".panel-tabs")).not.toContainText(/click|continued/i);
});

test("pages with the same title are listed by their addresses", async ({ page }) => {
  await cluster.send(
    ["/a", "/b", "/c"].map((url) => ({
      site: "app.example",
      url,
      dimensions: { title: url === "/c" ? "Contact" : "My app" },
    })),
  );
  await open(page, "view=traffic", "app.example");
  await expect(page.getByTestId("url-row").getByRole("link")).toHaveText(["/a", "/b", "Contact"]);
});

test("exit pages of many days have their headlines", async ({ page }) => {
  await open(page, "range=30d&panel.visits=exit");
  await expect(page.getByTestId("visit-page").first()).toContainText("Headline of /sport/10");
});
