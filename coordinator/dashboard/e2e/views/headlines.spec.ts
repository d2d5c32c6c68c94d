// Headline tests: an editor starts one, and readers with the real scripts see, click and read.

import { type Browser, type Page, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { SITE, TestCluster } from "../support/cluster";
import { useAssets } from "../support/dashboard";
import { HOME, NewsSite } from "../support/news-site";

const OWN = "Ferry timetable changes";
const HEADLINES = [OWN, "Last <b>ferry</b> & $& sails in March", "You will not believe this boat"];
const TRACKER = `<script nonce="n" async src="/r/s.js" data-site="${SITE}"></script>`;
/** The page waits, so that it is no matter of luck whether the script runs before the first paint. */
const SCRIPT = `<script nonce="n" async blocking="render" src="/r/headlines.js?site=${SITE}"></script>`;
const LINKS = `<a href="/ferry" id="picture">Picture</a><a href="/ferry/?from=home" id="lead"><h3>Photo</h3>
  <h2><span class="kicker">Harbour</span> Ferry <em>timetable</em> changes</h2> <p>A teaser that is longer than its headline.</p></a>
  <h2><a href="/ferry#comments" id="comments">12 comments</a> <a href="/derby" id="other">Derby ends in a draw</a></h2>
  <div class="far"></div><a href="/ferry" id="plain">${OWN}</a>`;
const STORY = `<meta property="article:published_time" content="2024-03-12T10:00:00Z">
  <article><h1><a href="/ferry">${OWN}</a></h1><p>${"word ".repeat(700)}</p></article><a href="/offer">Offer</a>`;

const html = (title: string, scripts: string, body: string) =>
  `<!doctype html><title>${title}</title><style nonce="n">.far { height: 3000px }</style>${scripts}${body}`;

test.describe.configure({ mode: "serial" });
let cluster: TestCluster;
let site: NewsSite;
let browser: Browser;
let dashboard: Page;

test.beforeAll(async () => {
  cluster = await TestCluster.single("--shards", "8");
  site = await NewsSite.start(await cluster.startEdge(), cluster.url("/"));
  site.ownPages.set("/", html("The Post", TRACKER + SCRIPT, LINKS));
  site.ownPages.set("/late", html("The Post", TRACKER, LINKS));
  site.ownPages.set("/ask", html("The Post", TRACKER.replace("async", "async data-consent") + SCRIPT, LINKS));
  for (const path of ["/ferry", "/ferry/"])
    site.ownPages.set(path, html(OWN, `<link rel="canonical" href="/ferry">${TRACKER}${SCRIPT}`, STORY));
  site.ownPages.set("/offer", html("Offer", TRACKER, "<p>Offer"));
  browser = await site.launchBrowser();
  dashboard = await browser.newPage();
  await useAssets(dashboard);
});

test.afterAll(async () => {
  await browser?.close();
  site?.end();
  await cluster?.end();
});

const rows = async (query: string) =>
  ((await (await fetch(cluster.url(`/v1/query?site=${SITE}&${query}`))).json()) as { rows: unknown[][] }).rows;
const script = async () => {
  const page = await browser.newPage();
  const text = await (await page.goto(`${HOME}r/headlines.js?site=${SITE}`))?.text();
  await page.close();
  return text;
};
/** Seen, clicks, reads and conversions of each headline. */
const card = () =>
  dashboard
    .getByTestId("tested-headline")
    .evaluateAll((all) =>
      all.map((row) => [...row.querySelectorAll("td")].slice(0, 4).map((cell) => Number(cell.textContent))),
    );

/** Opens a page as a new reader, whose first draw gives the headline at this position. Later draws would give the last one. */
async function arrive(position: number, path = ""): Promise<Page> {
  const context = await browser.newContext();
  await context.addInitScript((drawn) => {
    const random = Math.random;
    Math.random = () => (localStorage["tidemark_headlines"] ? 0.99 : drawn) + random() / 1_000;
  }, [0.01, 0.5, 0.99][position] ?? 0);
  const page = await context.newPage();
  await page.goto(HOME + path);
  return page;
}

test("the card of a test equals a plain count of its readers", async () => {
  const first = await arrive(0, "ferry");
  await expect.poll(() => rows("groupBy=title,story_length,story_age")).toEqual([[OWN, "600-1199", "older", 1]]);
  await first.context().close();
  await fetch(cluster.url(`/v1/goals?site=${SITE}`), { method: "POST", body: '{"name": "Paid", "kind": "subscribe"}' });

  await dashboard.goto(cluster.url(`/?site=${SITE}&view=url&url=/ferry`));
  await expect(dashboard.getByRole("heading", { level: 1 })).toHaveText(OWN);
  await dashboard.getByRole("button", { name: "Test headlines" }).click();
  await dashboard.getByLabel("Headline B").fill(OWN);
  await dashboard.getByRole("button", { name: "Start test" }).click();
  await expect(dashboard.getByRole("alert")).toContainText("“Headline B” repeats another headline");
  await dashboard.getByLabel("Headline B").fill(HEADLINES[1] ?? "");
  await dashboard.getByLabel("Headline C").fill(HEADLINES[2] ?? "");
  await dashboard.getByRole("button", { name: "Start test" }).click();
  await expect(dashboard.getByTestId("headline-test")).toContainText("No reader has seen these headlines yet");
  await expect.poll(script).toContain("1.C");

  const readers: Page[] = [];
  for (const position of [0, 0, 1, 1, 1, 2, 2]) {
    const page = await arrive(position);
    // A second page of the visit has the same headline, and does not count again.
    if (readers.length % 2 === 0) await page.reload();
    await expect(page.locator("#lead")).toHaveText(
      `Photo Harbour ${HEADLINES[position]} A teaser that is longer than its headline.`,
    );
    await expect(page.locator("#plain")).toHaveText(HEADLINES[position] ?? "");
    await expect(page.locator("#comments, #other")).toHaveText(["12 comments", "Derby ends in a draw"]);
    expect(await page.context().cookies()).toEqual([]);
    readers.push(page);
  }
  const [, clicksOwn, reads, converts, , baited, readsComments] = readers as [Page, Page, Page, Page, Page, Page, Page];
  await readsComments.locator("#comments").click();
  for (const page of [clicksOwn, baited, reads, converts]) {
    await page.locator(page === baited ? "#picture" : "#lead").click();
    await expect(page.getByRole("heading"), "the story keeps its headline").toHaveText(OWN);
  }
  await expect
    .poll(
      async () => {
        for (const page of [reads, converts]) await page.keyboard.press("Shift");
        return (await card())[1]?.[2];
      },
      { timeout: 60_000 },
    )
    .toBe(2);
  await converts.getByRole("link", { name: "Offer" }).click();
  await expect.poll(() => rows("filter=url=/offer")).toEqual([[1]]);
  await converts.evaluate('tidemark("subscribe")');

  await expect.poll(card).toEqual([
    [2, 1, 0, 0],
    [3, 2, 2, 1],
    [2, 1, 0, 0],
  ]);
  const [longest] = await rows("filter=url=/ferry&groupBy=visit_headline&measures=engaged_ms,views");
  expect(longest).toEqual([`1.B ${HEADLINES[1]}`, expect.any(Number), 2]);
  expect(await rows("filter=url=/ferry&groupBy=title")).toEqual([[OWN, 6]]);
  await expectAccessible(dashboard);
  for (const page of readers) await page.context().close();
});

test("a headline that the reader may have seen stays, and so does that of a reader who is not counted", async () => {
  const late = await arrive(1, "late");
  await expect.poll(() => late.evaluate(() => performance.getEntriesByType("paint").length)).toBeGreaterThan(0);
  await late.evaluate(async (src) => {
    await new Promise((onload) =>
      document.head.append(Object.assign(document.createElement("script"), { src, nonce: "n", onload })),
    );
  }, `/r/headlines.js?site=${SITE}`);
  await expect(late.locator("#plain")).toHaveText(OWN);
  await late.goto(HOME);
  await expect(late.locator("#plain"), "the visit keeps that headline").toHaveText(OWN);

  const hydrated = await arrive(1);
  await hydrated.locator("#plain").evaluate((link, own) => {
    link.textContent = own;
  }, OWN);
  await expect(hydrated.locator("#plain"), "a framework does not undo the headline").toHaveText(HEADLINES[1] ?? "");
  await expect.poll(async () => (await card())[1]?.[0]).toBe(4);

  const undecided = await arrive(1, "ask");
  await expect(undecided.locator("#plain")).toHaveText(OWN);
  expect(await undecided.evaluate(() => localStorage.length)).toBe(0);
});

test("an editor ends a test, and links get their own headline back", async () => {
  await dashboard.getByRole("button", { name: "End test" }).click();
  await dashboard.getByRole("dialog").getByRole("button", { name: "End test" }).click();
  await expect(dashboard.getByTestId("headline-test")).toContainText("Ended early");
  await expect.poll(card).toEqual([
    [2, 1, 0, 0],
    [4, 2, 2, 1],
    [2, 1, 0, 0],
  ]);
  await expect.poll(script).not.toContain("1.C");
  await expect((await arrive(1)).locator("#plain")).toHaveText(OWN);
});
