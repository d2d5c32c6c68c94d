// Test of the npm package in a browser. `deploy/check npm` makes the bundle, and names it in BUNDLE.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { chromium } from "playwright-core";
import { AS_READER, World, until } from "./world.mjs";

/** Headless Chromium would count as a bot. */
const AGENT = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";
const FLAGS = [AS_READER, `--user-agent=${AGENT}`, "--disable-gpu", "--disable-background-networking", "--disable-component-update"];

class BundleWorld extends World {
  page(path) {
    const edge = path.startsWith("/proxied") ? "/stats" : this.edgeUrl("");
    return `<!doctype html><script>EDGE = "${edge}"</script><script type="module">${readFileSync(process.env.BUNDLE)}</script><h1>A page</h1>`;
  }
}

test("a bundle counts each page once, with its facts and its own events", async (context) => {
  const world = await BundleWorld.start();
  context.after(() => world.end());
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: FLAGS });
  context.after(() => browser.close());
  const page = await browser.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  const counted = (path, views) => until(`${views} views of ${path}`, async () => (await world.sum(path, "views")) >= views);

  await page.goto(`${world.origin}/app/first`);
  await counted("/app", 1);
  await page.evaluate('show("/app/second", "Second")');
  await counted("/app", 2);
  const rows = await world.rows("/app", ["views"], ["title", "author", "section", "published_at"]);
  assert.deepEqual(rows.map((row) => row.map((cell) => cell || null)).sort(), [
    ["First", "Ann", "news", null, 1],
    ["Second", null, "news", "1970-01-01T00:00:00Z", 1],
  ]);
  const channels = await world.rows("/app", ["shares"], ["channel"]);
  assert.deepEqual(channels.filter(([channel]) => channel === "chat"), [["chat", 1]]);

  await page.goto(`${world.origin}/proxied`);
  await counted("/proxied", 1);

  // The tracker finds the overlay at the edge, although its own code is in the bundle.
  const loaded = page.context().waitForEvent("response", (reply) => reply.url() === world.edgeUrl("/overlay.js"));
  const [overlay] = await Promise.all([loaded, page.evaluate('void open("/edited", "tidemark-overlay")')]);
  assert.equal(overlay.status(), 200);
  assert.deepEqual(errors, []);
});
