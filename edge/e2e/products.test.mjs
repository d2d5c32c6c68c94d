// Tests of other products' trackers with the edge, in a browser.
//
// Each product has its own pages, so that all tests share one node and one edge.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import MatomoTracker from "matomo-tracker";
import { chromium } from "playwright-core";
import { Shop } from "./products.mjs";
import { AS_READER, PATIENCE_MS, SITE, until } from "./world.mjs";

const AGENT = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";
const FLAGS = [AS_READER, `--user-agent=${AGENT}`, `--host-resolver-rules=MAP ${SITE} 127.0.0.1`, "--no-sandbox", "--disable-gpu", "--no-first-run"];
/** Views of the single-page navigation. */
const VIEWS = Number(process.env.VIEWS ?? 20);
/** Views in a bulk request of Matomo's library. */
const MATOMO_BULK = 100;
/** Time limit for all of them to arrive. */
const ARRIVAL_MS = PATIENCE_MS + 10 * VIEWS;
/** Umami's tracker waits before it sends such a view, and takes views in between for one. Beyond this number, the test calls it directly. */
const SLOW_VIEWS = 10;

let shop;
let browser;

before(async () => {
  shop = await Shop.start();
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: FLAGS });
});

after(async () => {
  await browser?.close();
  await shop?.end();
});

const rows = (product, measures, groupBy) => shop.query({ measures, groupBy, filters: [{ dimension: "url", contains: `/${product}/` }] });

for (const [product, revenue] of Object.entries({ plausible: 1250, umami: 0, google: 1250, segment: 1250, snowplow: 0 })) {
  test(`every view and purchase of ${product} counts once`, async () => {
    const context = await browser.newContext();
    const page = await context.newPage();
    page.setDefaultTimeout(PATIENCE_MS);
    const [refused, sent] = [[], []];
    // Path and body, as the old system records them.
    const toEdge = (request) => request.method() === "POST" && request.url().startsWith(shop.edgeUrl("/"));
    page.on("request", (request) => toEdge(request) && sent.push(`${request.url().slice(shop.edgeUrl("").length)} ${request.postData() ?? ""}`));
    page.on("response", (reply) => reply.status() >= 400 && refused.push(`${reply.status()} ${reply.url()}`));
    await page.goto(shop.pageOf(product, "a?utm_source=letter"));
    const views = async () => (await rows(product, ["views"], []))[0]?.[0] ?? 0;
    await until("the first view", async () => (await views()) === 1);
    await page.click("#next");
    await until("a view after a full load", async () => (await views()) === 2);
    const slow = product === "umami" ? Math.min(VIEWS, SLOW_VIEWS) : 0;
    for (let view = 0; view < slow; view++) {
      await page.evaluate((path) => history.pushState({}, "", path), `/${product}/app/${view}`);
      await page.waitForTimeout(320);
    }
    await page.evaluate(
      async ([product, first, end]) => {
        for (let view = first; view < end; view++) {
          if (product === "umami") umami.track();
          else history.pushState({}, "", `/${product}/app/${view}`);
          // Lets the tracker send it.
          await new Promise((resolve) => setTimeout(resolve));
        }
      },
      [product, slow, VIEWS],
    );
    await until("all views of the single-page navigation", async () => (await views()) >= VIEWS + 2, ARRIVAL_MS);
    await page.evaluate(() => buy());
    const purchases = async () => (await rows(product, ["purchases", "revenue_cents"], ["plan"])).filter((row) => row[0] === "pro");
    await until("the purchase", async () => (await purchases()).length === 1);
    assert.deepEqual(await purchases(), [["pro", 1, revenue]]);
    await page.click("#out");
    assert.equal(await views(), VIEWS + 2);
    const visitors = await rows(product, ["visitors"], []);
    assert.deepEqual([visitors, refused], [[[1]], []]);
    // The browser reports requests late, and not at all what a closing page sends: one request at each full load.
    await until("the requests are reported", () => shop.forwarded[product].length <= sent.length + 2);
    await context.close();
    const missing = () => {
      const forwarded = new Set(shop.forwarded[product]);
      return sent.filter((request) => !forwarded.has(request));
    };
    await until("the old system has all requests", () => missing().length === 0, ARRIVAL_MS);
    assert.ok(shop.forwarded[product].length <= sent.length + 2, `${shop.forwarded[product].length} requests of ${sent.length}`);
  });
}

test("requests of Matomo's library count, one by one and in bulk", async () => {
  const matomo = new MatomoTracker(1, shop.edgeUrl("/matomo.php"), true);
  matomo.on("error", (error) => assert.fail(error));
  const url = (name) => `http://${SITE}/matomo/${name}`;
  matomo.track(url("a"));
  matomo.trackBulk([{ url: url("b") }, { url: url("c"), e_c: "video", e_a: "play" }]);
  const app = Array.from({ length: VIEWS }, (_, view) => ({ url: url(`app/${view}`) }));
  const bulks = Math.ceil(VIEWS / MATOMO_BULK);
  for (let bulk = 0; bulk < bulks; bulk++) {
    const events = app.slice(bulk * MATOMO_BULK, (bulk + 1) * MATOMO_BULK);
    await new Promise((sent) => matomo.trackBulk(events, sent));
  }
  const views = async () => (await rows("matomo", ["views"], [])).at(0)?.at(0);
  await until("all views", async () => (await views()) === VIEWS + 2, ARRIVAL_MS);
  await until("the old system has all requests", () => shop.forwarded.matomo.length === bulks + 2, ARRIVAL_MS);
});
