// Seeded walks of readers, with the real tracker and real edges. Each sale must get the credit that the plain model gives it.
//
// All walks share one clock, but no page or address. So a seed gives the same result alone.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { chromium } from "playwright-core";
import { AS_READER, until } from "../world.mjs";
import { ChromiumProfile } from "./chromium.mjs";
import { Cluster } from "./cluster.mjs";
import { expectedPeriods, expectedSales, expectedTotals } from "./model.mjs";
import { sitePages } from "./pages.mjs";
import { Reader } from "./reader.mjs";
import { SmallBrowser } from "./small-browser.mjs";
import { DAY, EVENINGS, RESTARTS, START, Walk } from "./walk.mjs";

const { TIDEMARK_READERS_FIRST = 1, TIDEMARK_READERS_SEEDS = 12, TIDEMARK_READERS_CHROMIUM = 1, CHROMIUM = "/usr/bin/chromium" } = process.env;
const FLAGS = [AS_READER, "--no-sandbox", "--disable-gpu", "--no-first-run", "--disable-background-networking", "--disable-component-update"];

const walks = (first, count) => Array.from({ length: Number(count) }, (_, at) => new Walk(Number(first) + at));
const SMALL = { Browser: SmallBrowser, walks: walks(TIDEMARK_READERS_FIRST, TIDEMARK_READERS_SEEDS) };
const REAL = { Browser: ChromiumProfile, walks: SMALL.walks.slice(0, Number(TIDEMARK_READERS_CHROMIUM)) };
const THREE = ["first", "second", "restarted"];
const COUNTED = [
  { site: "one-edge.example", edges: ["apart"], ...SMALL },
  { site: "three-edges.example", edges: THREE, ...SMALL },
  { site: "restarts.example", edges: ["restarted"], ...SMALL },
  { site: "storage-one-edge.example", edges: ["apart"], hasStorage: true, ...SMALL },
  { site: "storage-three-edges.example", edges: THREE, hasStorage: true, ...SMALL },
  { site: "chromium-three-edges.example", edges: THREE, ...REAL },
  { site: "chromium-storage-three-edges.example", edges: THREE, hasStorage: true, ...REAL },
];
/** The warning goes by shares, so it gets the same crowd in every run. */
const CROWD = { Browser: SmallBrowser, walks: walks(1, 20), end: START + DAY / 2 };
const CHECKED = [
  { site: "whole.example", edges: THREE, ...CROWD },
  { site: "whole-by-storage.example", edges: THREE, hasStorage: true, ...CROWD },
  { site: "split.example", edges: ["first", "apart"], warning: "notice", ...CROWD },
];

const cluster = new Cluster();
const readers = [];
const findings = {};

/** Returns the actions of the month by their times. */
function schedule() {
  const actions = new Map(RESTARTS.map((time) => [time, [() => cluster.edges.restarted.restart()]]));
  actions.set(CROWD.end, CHECKED.map(({ site }) => async () => (findings[site] = (await cluster.ask("/v1/check", { site, since: "24h" })).findings)));
  for (const { walks, edges, end = Infinity, ...setup } of [...COUNTED, ...CHECKED]) {
    for (const walk of walks) {
      const reader = new Reader(walk, { ...setup, cluster, edges: edges.map((name) => cluster.edges[name]) });
      readers.push(reader);
      for (const step of walk.steps.filter(({ at }) => at < end)) actions.set(step.at, [...(actions.get(step.at) ?? []), () => reader.take(step)]);
    }
  }
  return [...actions].sort(([one], [other]) => one - other);
}

before(async () => {
  await cluster.start([...COUNTED, ...CHECKED].map(({ site }) => site), START);
  if (REAL.walks.length > 0) ChromiumProfile.chromium = await chromium.launch({ executablePath: CHROMIUM, args: FLAGS });
  let last = START;
  for (const [time, actions] of schedule()) {
    if (time - last > 6 * DAY) await cluster.skipWeeks(time, THREE);
    else cluster.setTime(time);
    last = time;
    await Promise.all(actions.map((act) => act()));
  }
  cluster.setTime(EVENINGS.at(-1) + DAY / 2);
});

after(async () => {
  await cluster.end();
  for (const { browser } of readers) await browser.close();
  await ChromiumProfile.chromium?.close();
});

/** Returns the rows of each sale by its seed and id. A sale that counts twice may have two. */
async function countedSales(site) {
  const groupBy = "sale,visit_source,visit_campaign,visit_entry,visit_story,recent_story";
  const measures = "count(purchase|signup),revenue_cents";
  const { rows, facts } = await cluster.ask("/v1/query", { site, from: "-40d", groupBy, measures, filter: "currency=EUR", limit: 10_000 });
  assert.ok(facts.complete && !facts.truncated, JSON.stringify(facts));
  const seeds = {};
  for (const [id, source, campaign, entry, story, recent, conversions, cents] of rows) {
    const [seed] = id.split("-");
    seeds[seed] ??= {};
    seeds[seed][id] ??= [];
    seeds[seed][id].push({ source, campaign, entry, story, recent, conversions, cents });
  }
  return seeds;
}

async function hasAllSales(site, walks, hasStorage) {
  const counted = await countedSales(site);
  return walks.every((walk) => Object.keys(expectedSales(walk, site, hasStorage)).every((id) => counted[walk.seed]?.[id]));
}

function differences(expected, counted = {}) {
  const ids = Object.keys({ ...expected, ...counted }).filter((id) => !isDeepStrictEqual(expected[id], counted[id]));
  return ids.map((id) => `${id} model   ${JSON.stringify(expected[id])}\n${id} counted ${JSON.stringify(counted[id])}`).join("\n");
}

for (const { site, walks, hasStorage } of COUNTED.filter(({ walks }) => walks.length > 0)) {
  test(`each sale has the credit of the model at ${site}`, async (context) => {
    // The gauge of a spool can be a second old, so the last sale may be on its way. The comparison names any that never arrives.
    await until("all sales count", () => hasAllSales(site, walks, hasStorage)).catch((error) => context.diagnostic(error.message));
    const counted = await countedSales(site);
    const wrong = walks.filter((walk) => !isDeepStrictEqual(counted[walk.seed], expectedSales(walk, site, hasStorage)));
    context.diagnostic(`${walks.length} seeds, ${Object.values(counted).flatMap(Object.keys).length} sales`);
    const reports = wrong.slice(0, 5).map((walk) => `${walk}\n${differences(expectedSales(walk, site, hasStorage), counted[walk.seed])}`);
    assert.ok(wrong.length === 0, `wrong seeds: ${wrong.map(({ seed }) => seed)}\n${reports.join("\n\n")}`);
  });
}

for (const { site, walks, end = Infinity } of [...COUNTED, CHECKED[0]].filter(({ walks }) => walks.length > 0)) {
  test(`each view, visitor and gift counts once at ${site}`, async () => {
    const { rows } = await cluster.ask("/v1/query", { site, from: "-40d", groupBy: "seed,kind", measures: "count(),visitors", limit: 10_000 });
    for (const walk of walks) {
      const [view, gift, german] = ["view", "donate", "Spende"].map((kind) => rows.find((row) => row[0] === `${walk.seed}` && row[1] === kind));
      const counted = { views: view?.[2], visitors: view?.[3], gifts: (gift?.[2] ?? 0) + (german?.[2] ?? 0) };
      const expected = expectedTotals(walk.steps.filter(({ at }) => at < end));
      assert.deepEqual(counted, expected, `${walk}\n${differences(expected, counted)}`);
    }
  });
}

for (const { site, walks, hasStorage } of COUNTED.filter(({ walks }) => walks.length > 0)) {
  test(`a browser with storage is one reader of each week and month at ${site}`, async () => {
    const { rows } = await cluster.ask("/v1/query", { site, from: "-40d", groupBy: "seed", measures: "weekly_readers,monthly_readers", limit: 10_000 });
    for (const walk of walks) {
      const [, ...counted] = rows.find(([seed]) => seed === `${walk.seed}`);
      assert.deepEqual(counted, hasStorage ? expectedPeriods(walk) : [0, 0], `${walk}`);
    }
  });
}

/** Returns a browser with storage whose posts get no reply, and these posts. */
function unansweredBrowser(script, site) {
  const posts = [];
  const browser = new SmallBrowser({ post: (_, body) => new Promise(() => posts.push(JSON.parse(body))) }, script, { site, storage: "" });
  browser.setTime(START);
  return { browser, posts };
}

/** Opens a page, leaves it at once, and returns the cookies. */
function passThrough(browser, url, title = "Ferry") {
  browser.load({ ...sitePages(0).thanks, title }, new URL(url), "", "navigate");
  browser.run(`dispatchEvent(new Event("pagehide"))`);
  return browser.run("document.cookie");
}

test("a reader who leaves before any reply gets a cookie only if the site itself has subdomains", async () => {
  const { script } = await cluster.startEdge("mixed", ["--sites", "lone.example,framed.example=null,www.wide.example=*,bücher.example=*"]);
  const wide = ["wide.example", "www.wide.example", "xn--bcher-kva.example"];
  const hasCookie = (site) => passThrough(unansweredBrowser(script, site).browser, `http://${site}/`).startsWith(`tidemark_${site}=`);
  assert.deepEqual(["lone.example", "framed.example", ...wide].filter(hasCookie), wide);
});

test("a cookie with any letters takes the visit to a subdomain, and is in base64url", () => {
  const site = "storage-one-edge.example";
  const title = 'Fähre "渡轮" ⛴️🌊 ???>>>~~~';
  const { browser, posts } = unansweredBrowser(cluster.edges.first.script, site);
  passThrough(browser, `http://${site}/`, title);
  const cookie = passThrough(browser, `http://checkout.${site}/`);
  assert.match(cookie, /^tidemark_[^=]+=[\w-]+$/);
  assert.doesNotMatch(cookie, /--/);
  const { events, trail } = posts.at(-1);
  assert.equal(events[0].session.id, posts[0].events[0].session.id);
  assert.equal(new Map(trail.steps[0].markup.meta).get("html:title"), title);
});

for (const { site, warning } of CHECKED) {
  test(`the check has ${warning ? `a ${warning}` : "no finding"} about split visits at ${site}`, () => {
    assert.equal(findings[site].find(({ name }) => name === "split-visits")?.severity, warning, JSON.stringify(findings[site]));
  });
}
