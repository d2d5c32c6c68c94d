// One scenario for tracker, dashboard and overlay, with the same expected results in each browser. TIDEMARK_BROWSER names the browser.
//
// The steps run in order: the dashboard and the overlay show what the tracker has sent.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { SITE, until } from "../world.mjs";
import { Browser } from "./browser.mjs";
import { NewsWorld, SLOW_MS } from "./news-world.mjs";
import { DASHBOARD, HOME, eventually } from "./proxied-world.mjs";

const ENGINE = process.env.TIDEMARK_BROWSER;
const BROWSER_NAMES = { chromium: "Chrome", firefox: "Firefox", webkit: "Safari" };
const READING_MS = 2_500;
/** Views of the dashboard, each with an element that appears with its data. */
const VIEWS = {
  now: "[data-testid=story]",
  traffic: ".uplot",
  goals: "[data-testid=goal-picker]",
  "url&url=/story/1": ".uplot",
  authors: "//*[text()='Ann Lee']",
  links: "[data-testid=link]",
  days: ".uplot",
  events: "[data-testid=event]",
  check: "[data-testid=event]",
  sites: "[data-site] .spark",
  board: ".uplot",
  flow: ".flow-ring",
};

let world;
let browser;

const expectViews = (path, rows) => eventually(() => world.rows(path, ["views"]), rows);
const openDashboard = (view) => browser.goto(`${DASHBOARD}/?site=${SITE}&view=${view}`);
const leave = () => browser.goto(`${HOME}/untracked`);
const trackerRuns = () => until("the tracker runs", () => browser.evaluate(() => typeof window.tidemark === "function"));

async function visit(path) {
  await browser.goto(HOME + path);
  await trackerRuns();
}

/** Runs in the page. Returns each label's text, and true if the label is visible beside its link. */
function overlayLabels() {
  const labels = document.getElementById("tidemark-overlay")?.shadowRoot.querySelectorAll("[data-href]") ?? [];
  return [...labels].map((label) => {
    const link = [...document.links].find((link) => link.href === label.dataset.href).getBoundingClientRect();
    const box = label.getBoundingClientRect();
    return [label.textContent, getComputedStyle(label).visibility === "visible" && Math.hypot(box.left - link.right, box.top - link.top) < 15];
  });
}

describe(ENGINE, () => {
  before(async () => {
    world = await NewsWorld.start();
    browser = await Browser.start(ENGINE, world);
    console.log(`${ENGINE} ${browser.version}`);
  });

  after(async () => {
    try {
      await browser?.end();
    } finally {
      await world?.end();
    }
  });

  test("a view has its campaign and client, and stores nothing", async () => {
    await visit("/view?utm_campaign=spring&x=1#top");
    const groups = ["url", "campaign", "browser", "device"];
    await eventually(() => world.rows("/view", ["views", "visitors"], groups), [["/view", "spring", BROWSER_NAMES[ENGINE], "desktop", 1, 1]]);
    assert.deepEqual(await browser.evaluate(() => [document.cookie, localStorage.length, sessionStorage.length]), ["", 0, 0]);
  });

  test("the load time includes the wait for the server", async () => {
    const started = performance.now();
    await visit("/slow");
    await eventually(() => world.sum("/slow", "load_ms.count"), 1);
    const loadMs = await world.sum("/slow", "load_ms.max");
    assert.ok(loadMs >= SLOW_MS && loadMs <= performance.now() - started, `${loadMs} ms`);
  });

  test("a single-page app has a view for each of its pages", async () => {
    await visit("/app/a");
    await expectViews("/app", [["/app/a", 1]]);
    // Back skips the entries that a page adds without input.
    await browser.click("#text");
    await browser.evaluate(() => {
      history.pushState({}, "", "/app/b");
      history.replaceState({}, "", "/app/b?sort=up#part");
      document.title = "Second page";
    });
    await eventually(() => world.rows("/app/b", ["views"], ["title", "previous_url"]), [["Second page", "/app/a", 1]]);
    await browser.back();
    await eventually(() => world.rows("/app", ["views"], ["url", "previous_url"]), [["/app/a", "", 2], ["/app/b", "/app/a", 1]]);
  });

  test("markup gives headline, authors, section, tags and time", async () => {
    for (const format of ["json-ld", "microdata", "open-graph"]) {
      await visit(`/markup/${format}`);
      await expectViews(`/markup/${format}`, [[`/markup/${format}`, 1]]);
    }
    assert.deepEqual(await world.rows("/markup", ["views"], ["title", "section", "published_at"]), [
      ["A new bridge", "Town", "2024-03-06T10:15:00", 1],
      ["Fish & ships in Tromsø", "Harbour", "2024-03-05T08:30:00Z", 1],
      ["Storm ahead", "Weather", "2024-03-08T04:00:00Z", 1],
    ]);
    assert.deepEqual(await world.rows("/markup", ["views"], ["author"]), [["Ann Lee", 1], ["Bo Chen", 1], ["Cy Diaz", 1], ["Di Evans", 1]]);
    assert.deepEqual(await world.rows("/markup", ["views"], ["tag"]), [["", 1], ["fish", 1], ["ships", 1], ["storm", 1]]);
  });

  test("a click has its link's place, and Back is a view without a click", async () => {
    await visit("/");
    for (const [index, link] of ["#first", "#second", "#first"].entries()) {
      await browser.click(link);
      await eventually(() => world.sum("/story", "views"), index + 1);
      await browser.back();
      await eventually(() => world.query({ measures: ["views"], groupBy: ["previous_url"], filters: [{ dimension: "url", in: ["/"] }] }), [["", index + 2]]);
    }
    await eventually(() => world.rows("/", ["link_clicks"], ["url", "link_place"]), [["/", "1", 2], ["/", "2", 1]]);
    assert.deepEqual(await world.rows("/story", ["views"], ["url", "previous_url"]), [["/story/1", "/", 2], ["/story/2", "/", 1]]);
  });

  test("a reader who leaves at once is counted", async () => {
    await browser.goto(`${HOME}/leave/at-once`);
    await expectViews("/leave/at-once", [["/leave/at-once", 1]]);
  });

  test("a closing tab sends its last events", async () => {
    await leave();
    await browser.inPopup("#tab", async () => {
      await expectViews("/leave/closed", [["/leave/closed", 1]]);
      await browser.evaluate(() => void window.tidemark("share"));
    });
    await eventually(() => world.rows("/leave/closed", ["views", "shares"]), [["/leave/closed", 1, 1]]);
  });

  test("engaged time is the time that the reader was active", async () => {
    const opened = performance.now();
    await visit("/engaged");
    const loaded = performance.now();
    await until("the reader has finished", async () => {
      await browser.click("#text");
      return performance.now() - loaded > READING_MS;
    });
    await leave();
    const engagedMs = await until("the engaged time arrives", () => world.sum("/engaged", "engaged_ms"));
    assert.ok(engagedMs >= READING_MS * 0.9 && engagedMs <= performance.now() - opened, `${engagedMs} ms`);
  });

  test("a 404 page is an error, and not a view", async () => {
    await visit("/missing/titled");
    await eventually(() => world.rows("/missing/titled", ["requests", "views"], ["request", "status"]), [["error", "4xx", 1, 0]]);
  });

  test("a 404 page with an ordinary title is an error, too", async (context) => {
    await visit("/missing/plain");
    if (await browser.evaluate(() => !("responseStatus" in PerformanceResourceTiming.prototype))) return context.skip("this browser hides the status from scripts");
    await eventually(() => world.rows("/missing/plain", ["requests", "views"], ["request", "status"]), [["error", "4xx", 1, 0]]);
  });

  test("#tidemark-ignore leaves the browser out until #tidemark-count", async () => {
    for (const path of ["a#tidemark-ignore", "b", "c#tidemark-count", "d"]) await visit(`/staff/${path}`);
    await expectViews("/staff", [["/staff/c", 1], ["/staff/d", 1]]);
  });

  test("nothing is counted while consent is withdrawn", async () => {
    await visit("/consent/a");
    await expectViews("/consent", [["/consent/a", 1]]);
    await browser.evaluate(() => {
      window.tidemark({ consent: false });
      history.pushState({}, "", "/consent/b");
      window.tidemark("share");
      history.pushState({}, "", "/consent/c");
      window.tidemark({ consent: true });
      history.pushState({}, "", "/consent/d");
    });
    await expectViews("/consent/d", [["/consent/d", 1]]);
    assert.deepEqual(await world.rows("/consent/b", ["requests", "shares", "engaged_ms"]), []);
  });

  test("the dashboard's numbers move without a reload", async () => {
    await openDashboard("traffic");
    const shownViews = (url) => browser.texts(`[data-testid=url-row][data-url="${url}"] [data-testid=views]`);
    await eventually(() => shownViews("/story/1"), ["2"]);
    for (const total of ["5", "10"]) {
      await world.send(Array(5).fill({ url: "/live" }));
      await eventually(() => shownViews("/live"), [total]);
    }
  });

  test("the overlay labels the links, and the editor is not counted", async () => {
    await world.send(["a", "b", "c"].map((visitor) => ({ url: "/", visitor })));
    await openDashboard("links");
    await browser.find("[data-testid=link]");
    const views = await world.sum("/", "views");
    await browser.inPopup("//button[contains(., 'Open overlay')]", () => eventually(() => browser.evaluate(overlayLabels), [["2 · 25%", true], ["1 · 25%", true]]));
    // A view of the editor would arrive before this one.
    await visit("/last");
    await expectViews("/last", [["/last", 1]]);
    assert.equal(await world.sum("/", "views"), views + 1);
  });

  // Each view is a page load. If pages in the back/forward cache keep their streams, they use up the six connections of HTTP/1.1.
  test("the dashboard's main views show data", async () => {
    for (const [view, selector] of Object.entries(VIEWS)) {
      await openDashboard(view);
      await browser.find(selector);
      assert.deepEqual(await browser.texts("[data-testid=error]"), [], view);
    }
  });

  test("no page had a script error", async () => {
    // The planted error proves that errors are recorded.
    await leave();
    await browser.evaluate(() => document.head.append(Object.assign(document.createElement("script"), { text: "Promise.reject('planted')" })));
    await until("the planted error arrives", () => world.errors.some((error) => error.endsWith("planted")));
    assert.deepEqual(world.errors, [`${HOME}/untracked: planted`]);
  });
});
