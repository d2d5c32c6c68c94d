// Clicks from a page: their count, the Homepage view, and the overlay.

import { type Browser, type Page, expect, test } from "@playwright/test";
import { type Event, SITE, TestCluster } from "../support/cluster";
import { Dashboard } from "../support/dashboard";
import { FOREIGN, HOME, NewsSite } from "../support/news-site";
import { LABELS, coveredTexts, openOverlay } from "../support/overlay";

const MINUTE_MS = 60_000;

function times(count: number, event: (n: number) => Event): Event[] {
  return Array.from({ length: count }, (_, n) => event(n));
}

test.describe("a news site", () => {
  test.describe.configure({ mode: "serial" });
  let cluster: TestCluster;
  let site: NewsSite;
  let browser: Browser;
  test.beforeAll(async () => {
    cluster = await TestCluster.single("--shards", "8");
    site = await NewsSite.start(await cluster.startEdge(), cluster.url("/"));
    browser = await site.launchBrowser();
  });
  test.afterAll(async () => {
    await browser?.close();
    site?.end();
    await cluster?.end();
  });

  const rows = async (query: string) =>
    ((await (await fetch(cluster.url(`/v1/query?site=${SITE}&${query}`))).json()) as { rows: [string, number][] }).rows;
  const views = async () => (await rows("groupBy=site"))[0]?.[1];
  const label = (page: Page, story: number) =>
    page.locator(`#tidemark-overlay [data-href$="/story/${story}${story > 12 ? "" : "?from=home"}"]`);
  const openLinks = async (width = 1440, query = "") => {
    const page = await (await browser.newContext({ viewport: { width, height: 800 } })).newPage();
    await Dashboard.open(page, cluster, query, "links");
    return page;
  };

  test("clicks are those that the site's own server has counted, without reloads and Back", async () => {
    const page = await browser.newPage();
    let viewed = 0;
    const step = async (act: Promise<unknown>) => {
      await act;
      await expect.poll(views).toBe(++viewed);
    };
    await step(page.goto(HOME));
    for (const story of [1, 2, 1]) {
      await step(page.getByText(`Story ${story} has`).click());
      if (story === 2) await step(page.reload());
      await step(story === 2 ? page.getByRole("link", { name: "The Post" }).click() : page.goBack());
    }
    await page.close();
    expect([...site.followed]).toEqual([
      ["/story/1", 2],
      ["/story/2", 1],
    ]);
    expect(await rows("groupBy=url&filter=previous_url=/")).toEqual([...site.followed]);
    expect(await rows("groupBy=link_place&measures=link_clicks&filter=url=/&filter=link_place!=")).toEqual([
      ["2", 2],
      ["3", 1],
    ]);
  });

  test("the dashboard shows clicks, shares of readers, and stories that rise elsewhere", async () => {
    const clicks = (story: number, count: number) =>
      times(count, (n) => ({
        url: `/story/${story}`,
        visitor: `r${n}`,
        dimensions: { previous_url: "/", title: `Story ${story}` },
      }));
    const placed = (story: number, count: number, minutesAgo = 90) =>
      times(count, () => ({
        url: "/",
        kind: "link_click",
        time: Date.now() - minutesAgo * MINUTE_MS,
        dimensions: { link_place: String(story + 1) },
      }));
    await cluster.send([
      ...times(199, (n) => ({ url: "/", visitor: `r${n}`, dimensions: { title: "The Post" } })),
      ...[placed(1, 200), placed(2, 120), placed(3, 80), placed(4, 20), placed(14, 4)].flat(),
      ...[placed(1, 98, 0), placed(2, 9, 0), placed(3, 40, 0), placed(4, 50, 0), placed(14, 2, 0)].flat(),
      ...[clicks(1, 98), clicks(2, 9), clicks(3, 40), clicks(4, 50), clicks(14, 2)].flat(),
      ...[clicks(1, 200), clicks(2, 120), clicks(3, 80), clicks(4, 20), clicks(5, 30)]
        .flat()
        .map((click) => ({ ...click, time: Date.now() - 45 * MINUTE_MS })),
      ...times(60, (n) => ({
        url: "/whale",
        visitor: `w${n}`,
        dimensions: { title: "A <b>whale</b>\u202e in the harbour" },
      })),
      // Pages that are no links to the site must not take the place of a story.
      ...["//", "///", "//[", "//other.example/", "//a:b"].flatMap((path) =>
        times(61, () => ({ url: `https://${SITE}${path}` })),
      ),
    ]);
    const page = await openLinks();
    const first = page.getByTestId("link").first();
    await expect(first.getByRole("cell")).toHaveText(["100", "49.5%", "Steady"]);
    await page.getByRole("button", { name: "Trend" }).click();
    await expect(page.getByTestId("link")).toHaveText([
      /Story 4.*▲ Rising/,
      /Story 1.*Steady/,
      /Story 3.*Steady/,
      /Story 14/,
      /Story 2.*▼ Falling/,
      /Story 5.*▼ Falling/,
    ]);
    await page.getByRole("button", { name: "Clicks", exact: true }).click();
    await first.getByRole("link").focus();
    await page.keyboard.press("ArrowDown");
    await expect(page.getByTestId("link").nth(1).getByRole("link")).toBeFocused();
    await page.keyboard.press("Tab");
    await expect(page.getByTestId("link").locator(":focus")).toHaveCount(0);
    await expect(page.getByText("data-dashboard")).toBeHidden();
    await expect(page.getByTestId("rising").getByRole("link")).toHaveText([/A <b>whale<\/b> in the harbour/]);
    await cluster.send(clicks(1, 1));
    await expect(first.getByRole("cell").first()).toHaveText("101");
    await page.goto(cluster.url(`/?site=${SITE}&view=url&url=/story/2`));
    await expect(page.getByRole("region", { name: "Where readers go next" }).getByTestId("link")).toHaveText([
      /The Post/,
    ]);
    await page.context().close();
  });

  for (const width of [1440, 390]) {
    test(`one click opens the overlay, which follows lazy lists and hides under a sticky header, ${width} px wide`, async () => {
      const before = await views();
      const dashboard = await openLinks(width);
      const page = await openOverlay(dashboard);
      await expect(label(page, 1)).toHaveText("101 · 49.5%");
      await expect(label(page, 2)).toHaveText("▼ 10 · 5%");
      await expect(label(page, 4)).toHaveText("▲ 50 · 25%");
      await expect(page.locator("#tidemark-overlay aside a")).toHaveText(["A <b>whale</b> in the harbour"]);
      await expect(label(page, 5)).toHaveText("▼ 0");
      await expect(page.getByText(/for its place:/)).toHaveText([
        "Strong for its place: Story 4",
        "Weak for its place: Story 2",
      ]);
      await expect(label(page, 1)).toBeInViewport({ ratio: 1 });
      await page.screenshot({ path: test.info().outputPath("overlay.png") });
      await page.evaluate(() => scrollTo(0, 100));
      await expect(label(page, 1)).toBeHidden();
      await expect(label(page, 2)).toBeVisible();
      await page.getByText("End", { exact: true }).scrollIntoViewIfNeeded();
      await page.getByRole("link", { name: "Story 14" }).evaluate((link) => link.scrollIntoView({ block: "center" }));
      await expect(label(page, 14)).toBeVisible();
      const distance = async () =>
        Math.abs(
          ((await label(page, 14).boundingBox())?.y ?? 0) -
            ((await page.getByRole("link", { name: "Story 14" }).boundingBox())?.y ?? 99),
        );
      await expect.poll(distance).toBeLessThan(15);
      expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(width);
      await page.getByRole("button", { name: "Close the overlay" }).click();
      await expect(page.locator("#tidemark-overlay")).toHaveCount(0);
      expect(await views(), "the editor is not counted").toBe(before);
      await page.context().close();
    });
  }

  test("a click counts at the link that was clicked, for the chosen readers, and no label covers a headline", async () => {
    const clicks = (item: number, place: number, count: number, visitor_type = "returning") => [
      ...times(count, (n) => ({
        url: `/item/${item}`,
        visitor: `f${n}`,
        dimensions: { previous_url: "/front", visitor_type },
      })),
      ...times(count, (n) => ({
        url: "/front",
        kind: "link_click",
        visitor: `f${n}`,
        dimensions: { link_place: String(place), visitor_type },
      })),
    ];
    const grid = [1, 2, 3, 4, 5, 6].flatMap((item) => [
      ...clicks(item, 2 * item, 2),
      ...clicks(item, 2 * item + 1, 10),
    ]);
    const list = [7, 8, 9, 10, 11, 12].flatMap((item) => clicks(item, item + 9, 11));
    await cluster.send([...grid, ...list, ...clicks(6, 15, 3, "new")]);
    const dashboard = await openLinks(1440, "&of=/front");
    const page = await openOverlay(dashboard);
    const at = (place: number) => page.locator(`${LABELS}[data-place="${place}"]`);
    await expect(at(11)).toHaveText(/^12\b/);
    await expect(at(14), "the second link to item 5 had no click").toHaveCount(0);
    await expect(at(13)).toHaveText("12");
    await expect(at(15)).toHaveText("3");
    for (const width of [1440, 1000, 700, 390, 320]) {
      await page.setViewportSize({ width, height: 900 });
      await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
      expect(await coveredTexts(page), `${width} px`).toEqual([]);
      const listed = (await page.getByText("No room for a label").textContent())?.match(/Item \d+/g) ?? [];
      expect(listed).toContain("Item 9");
      expect(listed.length).toBeLessThan(5);
      await expect(page.locator(`${LABELS}:visible`)).toHaveCount(13 - listed.length);
      if (width === 390) await page.screenshot({ path: test.info().outputPath("dense.png") });
    }
    await Dashboard.open(dashboard, cluster, "&of=/front&where.visitor_type=new", "links");
    await expect(dashboard.getByTestId("link")).toHaveCount(1);
    await expect(page.locator(LABELS)).toHaveText([/^3\b/]);
    await expect(at(15)).toHaveCount(1);
    await page.context().close();
  });

  test("the overlay skips an invalid address", async () => {
    const dashboard = await openLinks();
    const missing = ["//", "/kept"].map((href) => ({ href, title: href, text: "" }));
    await dashboard.evaluate(
      (missing) =>
        addEventListener(
          "message",
          (event) => {
            event.stopImmediatePropagation();
            const href = `${event.origin}/story/1?from=home`;
            event.source?.postMessage(
              {
                tidemark: "report",
                summary: "",
                notes: [],
                spots: [{ place: 1 + event.data.links.indexOf(href), href, text: "7", short: "7", hint: "", mark: "" }],
                missing,
              },
              { targetOrigin: event.origin },
            );
          },
          true,
        ),
      missing,
    );
    const page = await openOverlay(dashboard);
    await expect(page.locator("#tidemark-overlay aside a")).toHaveText(["/kept"]);
    await expect(label(page, 1)).toHaveText("7");
    await page.context().close();
  });

  test("no view shows a direction mark or fails on an odd page", async () => {
    const odd = "odd\u2069\u202e\u2028text";
    const dimensions = { title: odd, author: odd, section: odd, channel: "__proto__", previous_url: "/", [odd]: "1" };
    await cluster.send(["//", "/%", "/odd"].map((url) => ({ url, dimensions })));
    const page = await browser.newPage();
    const errors: Error[] = [];
    page.on("pageerror", (error) => errors.push(error));
    for (const view of ["traffic", "url&url=//", "url&url=/%25", "links", "authors", "check"]) {
      await page.goto(cluster.url(`/?site=${SITE}&view=${view}`));
      await expect(view === "traffic" ? page.getByTestId("facts") : page.locator("body"), view).toContainText(
        "odd text",
      );
      expect(await page.locator("html").textContent(), view).not.toMatch(/[\u202e\u2028]/);
    }
    expect(errors).toEqual([]);
    await page.context().close();
  });

  test("the bookmarklet works on a page that lets no script load another one", async () => {
    site.isStrictest = true;
    const dashboard = await openLinks();
    const bookmark = (await dashboard.getByTestId("bookmarklet").getAttribute("href")) ?? "";
    const page = await dashboard.context().newPage();
    await page.goto(HOME);
    // Browsers exempt a bookmark from the page's policy, as they do this call.
    await page.evaluate(decodeURIComponent(bookmark.replace("javascript:", "")));
    await expect(label(page, 4)).toHaveText("▲ 50 · 25%");
    site.isStrictest = false;
    await page.context().close();
  });

  for (const policy of [
    { isStrictest: true },
    { openerPolicy: "same-origin-allow-popups" },
    { namesDashboard: false },
  ]) {
    test(`a page that cannot load the overlay points to the bookmark, and does not count the editor: ${Object.keys(policy)}`, async () => {
      Object.assign(site, policy);
      const dashboard = await openLinks();
      const [page] = await Promise.all([
        dashboard.context().waitForEvent("page"),
        dashboard.getByRole("button", { name: "Open overlay" }).click(),
      ]);
      await expect(page.getByRole("status")).toContainText("bookmark");
      expect(await page.evaluate('tidemark("share")'), "the tracker returns the events that it counts").toBeUndefined();
      const bookmark = (await dashboard.getByTestId("bookmarklet").getAttribute("href")) ?? "";
      await page.evaluate(decodeURIComponent(bookmark.replace("javascript:", "")));
      await expect(label(page, 4)).toContainText("▲ 50");
      Object.assign(site, { isStrictest: false, openerPolicy: "unsafe-none", namesDashboard: true });
      await page.context().close();
    });
  }

  test("one click leaves a browser out, and another counts it again", async () => {
    const dashboard = await openLinks();
    for (const [name, isCounted] of [
      ["Leave my visits out", false],
      ["Count my visits again", true],
    ] as const) {
      await dashboard.getByTestId("tools").click();
      const [page] = await Promise.all([
        dashboard.context().waitForEvent("page"),
        dashboard.getByRole("link", { name }).click(),
      ]);
      await expect(page.getByRole("status")).toContainText(isCounted ? "is counted" : "is not counted");
      await expect(page).toHaveURL(HOME);
      await page.goto(`${HOME}staff/${isCounted}`);
      await page.goto(HOME);
    }
    await expect.poll(() => rows("groupBy=url&filter=url^=/staff")).toEqual([["/staff/true", 1]]);
    await dashboard.context().close();
  });

  test("dead links are listed with the pages that link to them", async () => {
    const dashboard = await openLinks();
    await dashboard.getByTestId("tools").click();
    await dashboard.getByRole("link", { name: "Dead links" }).click();
    await expect(dashboard.getByText("No reader met a dead link")).toBeVisible();
    for (const referer of [`${HOME}story/3`, FOREIGN, ""])
      await (await dashboard.context().newPage()).goto(`${HOME}gone`, referer ? { referer } : {});
    await expect(dashboard.getByTestId("dead-link")).toHaveCount(3);
    await dashboard.getByTestId("tools").click();
    await dashboard.screenshot({ path: test.info().outputPath("dead-links.png") });
    await dashboard.getByLabel("Only with a known link").check();
    await expect(dashboard.getByTestId("dead-link")).toHaveText([`/gone${FOREIGN}1`, "/gone/story/31"]);
    expect(await rows("groupBy=site&measures=views,visitors&filter=url=/gone")).toEqual([[SITE, 0, 0]]);
    const now = await Dashboard.open(dashboard, cluster, "&where.url=/gone&where.url=/whale", "traffic");
    await expect(now.viewsOf("/whale")).toBeVisible();
    await expect(now.viewsOf("/gone")).toHaveCount(0);
    await dashboard.context().close();
  });

  test("another site gets neither the numbers of the dashboard nor the links of a page", async () => {
    const page = await browser.newPage();
    await page.goto(FOREIGN);
    const heard: string[] = [];
    await page.exposeFunction("hear", (origin: string) => heard.push(origin));
    await page.evaluate("addEventListener('message', ({ origin }) => hear(origin))");
    const opened = async (address: string, name: string) =>
      (
        await Promise.all([
          page.waitForEvent("popup"),
          page.evaluate(`void (window.opened = open("${address}", "${name}"))`),
        ])
      )[0];
    const home = await opened(HOME, "tidemark-overlay");
    await expect(home.getByText("Waiting for the dashboard")).toBeVisible();
    const dashboard = await opened(cluster.url(`/?site=${SITE}&view=links`), "dashboard");
    await expect(dashboard.getByTestId("link").first()).toBeVisible();
    const queries: string[] = [];
    dashboard.on("request", (request) => request.url().endsWith("/Query") && queries.push(request.postData() ?? ""));
    await dashboard.evaluate("addEventListener('message', () => opener.postMessage('received', '*'))");
    await page.evaluate(`opened.postMessage({ tidemark: "links", page: "${HOME}asked", links: [] }, "*")`);
    await expect.poll(() => heard).toEqual([cluster.url("")]);
    expect(queries.filter((query) => query.includes("/asked"))).toEqual([]);
    await page.context().close();
  });
});
