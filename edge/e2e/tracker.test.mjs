// Tests of the tracker in a browser.
//
// Each test has its own pages below one path, so that all tests share one node and one edge.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { chromium } from "playwright-core";
import { AS_READER, PATIENCE_MS, SITE, World, until } from "./world.mjs";

/** Headless Chromium names itself in its user agent, and would count as a bot. Posts from closing pages do not use a context's user agent. */
const AGENT = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";
const FLAGS = [AS_READER, `--user-agent=${AGENT}`, "--no-sandbox", "--disable-gpu", "--no-first-run", "--disable-background-networking", "--disable-component-update"];
const CHROMIUM = process.env.CHROMIUM ?? "/usr/bin/chromium";

let world;
let browser;

before(async () => {
  world = await World.start();
  browser = await chromium.launch({ executablePath: CHROMIUM, args: FLAGS });
});

after(async () => {
  await browser?.close();
  await world?.end();
});

/** Runs `act` with a new browser profile. */
async function visiting(act, prepare) {
  const context = await browser.newContext();
  context.setDefaultTimeout(PATIENCE_MS);
  try {
    if (prepare) await context.addInitScript(prepare);
    await act(await context.newPage(), context);
  } finally {
    await context.close();
  }
}

const stored = (page) => page.evaluate(() => JSON.parse(localStorage.tidemark ?? "[]"));
const counted = (path, views) => until(`${views} views of ${path}`, async () => (await world.sum(path, "views")) === views);

test("a view has its page, referrer, client and load time", async () => {
  await visiting(async (page, context) => {
    await page.goto(`${world.origin}/view/a?utm_campaign=spring&x=1#top`);
    await counted("/view/a", 1);
    await until("nothing is left to be sent", async () => (await stored(page)).length === 0);
    await page.goto(`${world.origin}/view/b`, { referer: "https://www.google.com/search" });
    await counted("/view/b", 1);
    const groups = ["url", "section", "campaign", "channel", "device", "browser"];
    const rows = await world.rows("/view", ["views", "visitors", "load_ms.count", "load_ms.max"], groups);
    const [a, b] = rows.sort((one, other) => one[0].localeCompare(other[0]));
    assert.deepEqual(a.slice(0, 4), [`${world.origin}/view/a`, "news", "spring", "direct"]);
    assert.equal(b[3], "search");
    assert.deepEqual(a.slice(6, 9), [1, 1, 1]);
    assert.ok(a[9] > 0 && a[9] < PATIENCE_MS, `${a[9]} ms`);
    assert.deepEqual(await context.cookies(), []);
  });
});

test("no cookie is set or sent", async () => {
  await visiting(async (page, context) => {
    await context.addCookies([{ name: "of-the-edge", value: "1", url: world.edgeUrl("/") }]);
    const seen = [];
    page.on("response", async (reply) => seen.push([reply.url(), await reply.request().allHeaders(), await reply.allHeaders()]));
    await page.goto(`${world.origin}/cookies`);
    await counted("/cookies", 1);
    const ofPosts = () => seen.filter(([url]) => url.endsWith("/v1/collect"));
    await until("the reply to a post is seen", async () => ofPosts().length > 0);
    const posts = ofPosts();
    for (const [url, , got] of seen) assert.equal(got["set-cookie"], undefined, url);
    for (const [url, sent] of posts) assert.equal(sent["cookie"], undefined, url);
    assert.equal(await page.evaluate(() => document.cookie), "of-the-edge=1", "no other cookie");
  });
});

test("a single-page app has a view for each of its addresses", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/app/a`);
    await page.evaluate(() => {
      history.pushState({}, "", "/app/b?page=2");
      history.replaceState({ scroll: 1 }, "", "/app/b?page=2");
      history.replaceState({}, "", "/app/b?page=2#part");
      history.pushState({}, "", "/app/c");
    });
    await page.goBack();
    await counted("/app", 4);
    const rows = await world.rows("/app", ["views"], ["url", "channel"]);
    const path = (row) => row[0].slice(world.origin.length);
    assert.deepEqual(rows.map((row) => [path(row), row[2]]).sort(), [["/app/a", 1], ["/app/b", 2], ["/app/c", 1]]);
  });
});

test("engaged time counts only while a visitor is active and sees the page", async () => {
  await visiting(async (page) => {
    await page.clock.install();
    await page.goto(`${world.origin}/engaged/a`);
    await page.waitForFunction(() => typeof tidemark === "function");
    // Without input, the visitor is inactive after five seconds.
    await page.clock.runFor(90_000);
    const told = () => world.sum("/engaged", "engaged_ms");
    for (let moves = 0; moves < 5; moves++) {
      await page.mouse.move(10 + moves, 10);
      await page.clock.runFor(4_000);
    }
    // Another tab covers the page.
    await page.evaluate(() => {
      Object.defineProperty(document, "visibilityState", { configurable: true, get: () => "hidden" });
      document.dispatchEvent(new Event("visibilitychange"));
    });
    await until("the engaged time so far is sent", async () => (await told()) > 22_000);
    await page.mouse.move(20, 20);
    await page.clock.runFor(30_000);
    await page.evaluate(() => {
      delete document.visibilityState;
      document.dispatchEvent(new Event("visibilitychange"));
      tidemark("look");
    });
    await page.clock.runFor(2_000);
    await page.evaluate(() => history.pushState({}, "", "/engaged/b"));
    await page.clock.runFor(2_000);
    await counted("/engaged/b", 1);
    const total = await told();
    assert.ok(total >= 22_000 && total < 34_000, `${total} ms`);
  });
});

test("a page is its path, whatever happens to its query", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/typing?utm_source=letter`);
    await page.evaluate(() => {
      for (const text of ["t", "ti", "tide"]) history.replaceState({}, "", `/typing?q=${text}`);
      history.replaceState({}, "", "/typing");
      history.pushState({}, "", "/typing/result");
    });
    await counted("/typing", 2);
    await page.goto(`${world.origin}/params/list?page=1&sort=up`);
    await page.evaluate(() => {
      history.pushState({}, "", "/params/list?page=1&sort=down");
      history.pushState({}, "", "/params/list?page=2&sort=down");
    });
    await counted("/params", 2);
  });
});

test("routes after # are pages if the site says so, and a canonical link names its page", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/hash/#/a`);
    await page.evaluate(() => (location.hash = "#/b"));
    await counted("/hash", 2);
    const urls = (await world.rows("/hash", ["views"])).map((row) => row[0].slice(world.origin.length));
    assert.deepEqual(urls.sort(), ["/hash/a", "/hash/b"]);
    await page.goto(`${world.origin}/canonical/story/amp?x=1`);
    await counted("/canonical/story", 1);
    assert.equal((await world.rows("/canonical", ["views"]))[0][0], `${world.origin}/canonical/story`);
  });
});

test("a canonical link tells the parameters of all events of its page, unless it echoes the address", async () => {
  const pages = { "?dish=pie&from=menu": "?dish=pie", "?dish=soup&x=1": "?dish=soup", "?token=abc&mine=1": "?token=abc&mine=1" };
  for (const [query, link] of Object.entries(pages)) {
    const head = `<!doctype html><title>A dish</title><link rel="canonical" href="/dish${link}">${world.tracker("/dish")}`;
    world.ownPages.set(`/dish${query}`, `${head}<a id="next" href="/dish?dish=soup&x=1">next</a>`);
  }
  const rows = async (measure, ...by) => (await world.rows("/dish", [measure], ["url", ...by])).filter((row) => row.at(-1)).map((row) => row.join().replaceAll(world.origin, "")).sort();
  await visiting(async (page) => {
    await page.goto(`${world.origin}/dish?dish=pie&from=menu`);
    await counted("/dish", 1);
    await page.evaluate(() => tidemark("share"));
    await page.click("#next");
    await counted("/dish", 2);
    await page.goto(`${world.origin}/dish?token=abc&mine=1`);
    await counted("/dish", 3);
    assert.deepEqual(await rows("views", "previous_url"), ["/dish,,1", "/dish?dish=pie,,1", "/dish?dish=soup,/dish?dish=pie,1"]);
    for (const measure of ["shares", "link_clicks"]) assert.deepEqual(await until(measure, async () => (await rows(measure))[0]), "/dish?dish=pie,1");
  });
});

test("a driven browser is a bot until it asks to be counted", async () => {
  const driven = await chromium.launch({ executablePath: CHROMIUM, args: FLAGS.filter((flag) => flag !== AS_READER) });
  try {
    const page = await driven.newPage();
    await page.goto(`${world.origin}/driven/a`);
    await until("the request", () => world.sum("/driven", "requests"));
    assert.deepEqual(await world.rows("/driven", ["requests", "views"], ["request", "browser"]), [["headless browser", "WebDriver", 1, 0]]);
    await page.goto(`${world.origin}/driven/b#tidemark-count`);
    await counted("/driven", 1);
    await page.goto(`${world.origin}/driven/c`);
    await counted("/driven", 2);
  } finally {
    await driven.close();
  }
});

test("a last slash that a router drops makes no other page, and a canonical link names it after each navigation", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/slash/a/`);
    await page.waitForFunction(() => typeof tidemark === "function");
    await page.evaluate(() => history.replaceState({}, "", "/slash/a"));
    await counted("/slash", 1);
    await page.evaluate(() => {
      history.pushState({}, "", "/slash/b");
      // Routers change the head of the page a moment after its address.
      setTimeout(() => (document.querySelector("link[rel=canonical]").href = "/slash/b/"));
    });
    await counted("/slash", 2);
    const urls = (await world.rows("/slash", ["views"])).map((row) => row[0].slice(world.origin.length));
    assert.deepEqual(urls.sort(), ["/slash/a/", "/slash/b/"]);
  });
});

test("a page has the address of the router, also if it was loaded with a last slash", async () => {
  const dropSlash = () => {
    const timer = setInterval(() => {
      if (typeof tidemark !== "function") return;
      clearInterval(timer);
      history.replaceState({}, "", location.pathname.replace(/\/$/, ""));
    });
  };
  await visiting(async (page) => {
    await page.goto(`${world.origin}/router/a/`);
    await counted("/router", 1);
    await page.evaluate(() => history.pushState({}, "", "/router/b"));
    await page.evaluate(() => history.pushState({}, "", "/router/a"));
    await counted("/router", 3);
    const urls = (await world.rows("/router", ["views"])).map((row) => row[0].slice(world.origin.length));
    assert.deepEqual(urls.sort(), ["/router/a", "/router/b"]);
  }, dropSlash);
});

test("the script works below a path of the site that a proxy passes on", async () => {
  await visiting(async (page) => {
    const posts = [];
    page.on("request", (request) => request.method() === "POST" && posts.push(new URL(request.url()).pathname));
    await page.goto(`${world.origin}/proxied`);
    await counted("/proxied", 1);
    await until("the post is reported", () => posts.length > 0);
    assert.deepEqual([...new Set(posts)], ["/stats/e"]);
  });
});

test("posts and beacons are JSON for the page's own origin, and plain text for any other", async () => {
  for (const way of ["fetch", "ping"]) {
    for (const [path, type] of [[`/proxied/${way}`, "application/json"], [`/direct/${way}`, "text/plain"]]) {
      await visiting(async (page) => {
        await page.goto(world.origin + path);
        await counted(path, 1);
        const sent = page.waitForRequest((request) => request.resourceType() === way);
        await page.evaluate((way) => {
          if (way === "ping") delete Request.prototype.keepalive;
          tidemark("share");
          dispatchEvent(new Event("pagehide"));
        }, way);
        assert.equal((await (await sent).headerValue("content-type")).split(";")[0], type, path);
        await until(`the share of ${path}`, () => world.sum(path, "shares"));
      });
    }
  }
});

test("a sandboxed frame can post JSON and read the reply, if its site allows the origin null", async () => {
  await visiting(async (page) => {
    world.ownPages.set("/sandbox", '<iframe sandbox="allow-scripts" srcdoc="A pixel"></iframe>');
    await page.goto(`${world.origin}/sandbox`);
    const body = JSON.stringify({ site: SITE, events: [{ url: page.url() }] });
    const post = async ([url, body]) => [origin, (await fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body })).status];
    assert.deepEqual(await page.frames()[1].evaluate(post, [world.edgeUrl("/v1/collect"), body]), ["null", 204]);
    await counted("/sandbox", 1);
  });
});

test("a call tells if its id names an order, and only an order makes its page a confirmation", async () => {
  await visiting(async (page) => {
    for (const [at, [order, expected]] of [[true, true], [false, false], [undefined, undefined], [{ buyer: "Ann" }, undefined]].entries()) {
      const path = `/ordered/${at}`;
      const details = JSON.stringify({ id: `booking-${at}`, order, values: { revenue_cents: 990 } });
      world.ownPages.set(path, `${world.tracker(path).replace("async", "")}<script>tidemark("booking", ${details})</script>`);
      const [post] = await Promise.all([page.waitForRequest((request) => request.postData()?.includes(path)), page.goto(world.origin + path)]);
      const [view, booking] = post.postDataJSON().events;
      assert.deepEqual([booking.order, view.paid], [expected, order === false ? undefined : "booking"]);
    }
  });
});

test("markup that only resembles that of a story stays on the device", async () => {
  await visiting(async (page) => {
    const markup = linkedData({ "@type": "Article", headline: "Ferry", "@user": "Secret", mainEntityOwner: "Secret" }) + property("parsely-post-id", "Secret");
    world.ownPages.set("/resembles", `${markup}<p id="userdata">Secret</p>${world.tracker("/resembles")}`);
    const [post] = await Promise.all([page.waitForRequest((request) => request.method() === "POST"), page.goto(`${world.origin}/resembles`)]);
    assert.deepEqual(post.postData().match(/Ferry|Secret/g), ["Ferry"]);
  });
});

test("a page with the script twice has one view, and the script works under its other name", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/twice`);
    await page.goto(`${world.origin}/own/path`);
    await counted("/own", 1);
    await counted("/twice", 1);
  });
});

test("a background tab has no view until it is looked at", async () => {
  const hide = () => Object.defineProperty(document, "visibilityState", { configurable: true, get: () => "hidden" });
  await visiting(async (page) => {
    await page.goto(`${world.origin}/behind`);
    await page.waitForFunction(() => typeof tidemark === "function");
    await pause(1_500);
    assert.equal(await world.sum("/behind", "views"), 0);
    await page.evaluate(() => {
      delete document.visibilityState;
      document.dispatchEvent(new Event("visibilitychange"));
    });
    await counted("/behind", 1);
    assert.equal(await world.sum("/behind", "load_ms.count"), 0, "its paint tells nothing about its loading");
  }, hide);
});

test("a prerendered page has a view only once it is opened", async () => {
  const urls = ["/ahead/opened", "/ahead/skipped"];
  // With `online`, the tracker sends what it has.
  const tell = `<script>onload = () => document.prerendering && dispatchEvent(new Event("online")) && localStorage.setItem(location.pathname, tidemark.site)</script>`;
  for (const url of urls) world.ownPages.set(url, world.page(url) + tell);
  const follow = `const timer = setInterval(() => { if (localStorage.length === 2) { clearInterval(timer); location = "${urls[0]}"; } }, 25)`;
  world.ownPages.set("/lobby", `<script type="speculationrules">${JSON.stringify({ prerender: [{ urls }] })}</script><script>${follow}</script>`);
  // Chromium prerenders nothing while Playwright is attached.
  const flags = ["--headless", `--user-data-dir=${world.folder}/profile`, "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--disable-features=Prerender2MemoryControls"];
  const alone = spawn(CHROMIUM, [...FLAGS, ...flags, `${world.origin}/lobby`], { stdio: "ignore", detached: true });
  const ended = once(alone, "exit");
  try {
    await counted(urls[0], 1);
    assert.deepEqual(await world.rows("/ahead", ["views"]), [[world.origin + urls[0], 1]]);
  } finally {
    process.kill(-alone.pid, "SIGKILL");
    await ended;
  }
});

test("many long events are split into posts that a closing page can send", async () => {
  await visiting(async (page, context) => {
    const posts = [];
    context.on("request", (request) => request.url().endsWith("/v1/collect") && posts.push(request.postData()));
    await page.goto(`${world.origin}/calls/long`);
    await page.waitForFunction(() => !tidemark.q);
    await page.evaluate(() => {
      for (let n = 0; n < 18; n++) tidemark("share", { dimensions: { section: `${n}`.repeat(900) } });
    });
    await until("all are counted", async () => (await world.sum("/calls/long", "shares")) === 19);
    // The browser may report a request after the node has counted its events.
    const shares = () => posts.flatMap((post) => JSON.parse(post).events).filter((event) => event.kind === "share");
    await until("all posts are reported", () => shares().length >= 19);
    const sizes = posts.map((post) => post.length);
    assert.ok(sizes.length > 1 && Math.max(...sizes) < 22_000, `${sizes}`);
  });
});

test("nothing is stored on the device unless the page allows it", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/device`);
    await page.evaluate(() => tidemark && history.pushState({}, "", "/device/b"));
    await counted("/device", 2);
    assert.equal(await page.evaluate(() => localStorage.length), 0);
  });
});

test("a device that may store data is new at its first visit, and returning at a later one", async () => {
  await visiting(async (page, context) => {
    await context.clock.install({ time: Date.now() - 40 * 60_000 });
    await page.goto(`${world.origin}/returning/a`);
    await page.evaluate(() => tidemark && history.pushState({}, "", "/returning/b"));
    await counted("/returning", 2);
    // Half an hour without an event ends the visit.
    await context.clock.setSystemTime(Date.now());
    await page.goto(`${world.origin}/returning/c`);
    await counted("/returning", 3);
    const measures = ["views", "visits", "bounces"];
    const rows = () => world.rows("/returning", measures, ["visitor_type"]);
    await until("the visits are counted", async () => (await rows()).length === 2);
    assert.deepEqual((await rows()).sort(), [["new", 2, 1, 0], ["returning", 1, 1, 1]]);
  });
});

test("offline events are sent once when the browser is online again", async () => {
  await visiting(async (page, context) => {
    await page.goto(`${world.origin}/offline/a`);
    await counted("/offline/a", 1);
    await context.setOffline(true);
    await page.evaluate(() => history.pushState({}, "", "/offline/b"));
    await until("it is stored", async () => (await stored(page)).some((post) => post.events.some((event) => event.kind === "view")));
    await page.evaluate(() => history.pushState({}, "", "/offline/c"));
    await context.setOffline(false);
    await counted("/offline", 3);
    await until("nothing is left", async () => (await stored(page)).length === 0);
    assert.equal(await world.sum("/offline", "views"), 3);
  });
});

test("events of a closed page are sent by the next page", async () => {
  await visiting(async (page, context) => {
    await page.goto(`${world.origin}/closed/a`);
    await counted("/closed/a", 1);
    await context.setOffline(true);
    await page.evaluate(() => {
      history.pushState({}, "", "/closed/b");
      tidemark("share");
    });
    await page.close();
    await context.setOffline(false);
    await (await context.newPage()).goto(`${world.origin}/closed/c`);
    await counted("/closed", 3);
    assert.equal(await world.sum("/closed", "shares"), 1);
  });
});

test("a post whose reply is lost counts once", async () => {
  await visiting(async (page, context) => {
    let lost = 0;
    await context.route("**/v1/collect", async (route) => {
      if (lost++ > 0) return route.continue();
      await route.fetch();
      await route.abort();
    });
    await page.goto(`${world.origin}/lost`);
    await counted("/lost", 1);
    await until("the post waits", async () => (await stored(page)).some((post) => post.sent === 0));
    await page.evaluate(() => window.dispatchEvent(new Event("online")));
    await until("it was sent again", async () => lost > 1 && (await stored(page)).length === 0);
    assert.equal(await world.sum("/lost", "views"), 1);
  });
});

test("an open page sends all its views after an outage of a proxy", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/outage/first`);
    await counted("/outage", 1);
    world.refusedPosts = 0;
    try {
      // The posts together exceed the 64 KiB that a browser allows for `keepalive`.
      for (let view = 0; view < 15; view++) {
        await page.evaluate((view) => {
          history.pushState(null, "", `/outage/${view}`);
          tidemark("share", { properties: { text: "x".repeat(6_000) } });
          dispatchEvent(new Event("online"));
        }, view);
      }
      await until("refused posts", () => world.refusedPosts >= 8);
    } finally {
      world.refusedPosts = undefined;
    }
    await until("all views", async () => {
      await page.evaluate(() => dispatchEvent(new Event("online")));
      return (await world.sum("/outage", "views")) === 16;
    });
    // The page has its whole allowance again.
    const isFree = () => page.evaluate(() => navigator.sendBeacon("/beacon", "x".repeat(64_000)));
    await until("room for the last posts", isFree);
  });
});

test("a visitor who leaves at once is counted", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/left/a`, { waitUntil: "commit" });
    await page.waitForFunction(() => typeof tidemark === "function");
    await page.goto(`${world.origin}/left/b`);
    await counted("/left/a", 1);
    await counted("/left/b", 1);
  });
});

for (const [name, prepare] of [
  ["Do Not Track", () => Object.defineProperty(Navigator.prototype, "doNotTrack", { get: () => "1" })],
  ["Global Privacy Control", () => Object.defineProperty(Navigator.prototype, "globalPrivacyControl", { get: () => true })],
]) {
  test(`with ${name}, nothing is sent and nothing is stored`, async () => {
    await visiting(async (page) => {
      const posts = [];
      page.on("request", (request) => request.url().endsWith("/v1/collect") && posts.push(request.url()));
      await page.goto(`${world.origin}/calls/not-tracked`);
      await page.waitForFunction(() => document.readyState === "complete" && !tidemark.q);
      await page.evaluate(() => {
        history.pushState({}, "", "/calls/not-tracked/b");
        tidemark("share");
      });
      await pause(1_500);
      await page.goto(`${world.origin}/calls/not-tracked/c`);
      await page.waitForFunction(() => document.readyState === "complete");
      assert.deepEqual(posts, []);
      assert.equal(await page.evaluate(() => localStorage.length), 0);
      assert.equal(await world.sum("/calls/not-tracked", "views"), 0);
    }, prepare);
  });
}

test("a page can send its own events, also before the tracker has loaded", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/calls/own`);
    await page.waitForFunction(() => !tidemark.q);
    await page.evaluate(() => tidemark("share", { dimensions: { channel: "chat" }, values: { bytes: 7 } }));
    await until("two shares", async () => (await world.sum("/calls/own", "shares")) === 2);
    const rows = await world.rows("/calls/own", ["shares", "bytes"], ["channel"]);
    const shares = rows.filter((row) => row[1] > 0).sort();
    assert.deepEqual(shares, [["chat", 1, 7], ["letter", 1, 0]]);
  });
});

const STORY = ["title", "author", "section", "published_at"];
const linkedData = (data) => `<script type="application/ld+json">${JSON.stringify(data)}</script>`;
const property = (name, content) => `<meta property="${name}" content="${content}">`;

/** Name, markup, attributes of the tracker, and the expected dimensions. */
const MARKUP = [
  [
    "graph",
    `<script type="application/ld+json">{broken</script>${property("og:title", "Storm | The Post")}${linkedData({
      "@graph": [
        { "@type": "WebPage", "@id": "#page", name: "Storm - The Post" },
        { "@type": ["NewsArticle"], headline: "Ann&#8217;s\n storm &amp; flood", author: [{ "@id": "#ann" }, "Bo"], articleSection: ["Weather", "News"], datePublished: "2026-03-01T08:30:12+01:00" },
        { "@type": "Person", "@id": "#ann", name: "Ann Lee" },
      ],
    })}`,
    "",
    ["Ann’s storm & flood", ["Ann Lee", "Bo"], "Weather", "2026-03-01T07:30:00Z"],
  ],
  [
    "open-graph",
    property("og:title", "Storm") + property("article:author", "https://social.example/ann") + property("article:section", "News") + property("article:published_time", "2026-03-01 08:30:00"),
    "",
    ["Storm", "", "News", "2026-03-01T08:30:00"],
  ],
  ["list", linkedData({ "@type": "ItemList", itemListElement: [{ "@type": "NewsArticle", headline: "Another", datePublished: "2026-03-01" }] }), "", ["Plain", "", "", ""]],
  ["attributes", property("og:title", "Inbox of Ann") + property("article:published_time", "soon"), 'data-title="" data-author="Desk" data-dim-section="Mail"', ["", "Desk", "Mail", ""]],
  ["long", property("og:title", `${"x".repeat(199)}😀 and more`), "", [`${"x".repeat(199)}😀`, "", "", ""]],
  [
    "invalid",
    `<script type="application/ld+json">/*<![CDATA[*/{"@type": "Article", "articleBody": "${"long ".repeat(9_000)}", "headline": "&quot;It&rsquo;s\n late&quot;",
      "author": {"name": "Ren&eacute;e O&#x27;Hara"}, "datePublished": "March 12, 2024",}/*]]>*/</script>`,
    "",
    ['"It’s late"', "Renée O'Hara", "", "2024-03-12"],
  ],
  [
    "microdata",
    `<article itemscope itemtype="https://schema.org/NewsArticle"><h2 itemprop="name headline">Ferry</h2><time itemprop="datePublished" datetime="2024-03-12T10:15Z">Tuesday</time>
      <p itemprop="author" itemscope itemtype="https://schema.org/Person">By <b itemprop="name">Ann Lee</b>, who sails</p>
      <p itemscope itemtype="https://schema.org/Comment"><b itemprop="author">A reader</b></p></article>`,
    "",
    ["Ferry", "Ann Lee", "", "2024-03-12T10:15:00Z"],
  ],
  [
    "parsely",
    property("parsely-title", "Ferry - Harbour News") + property("og:site_name", "Harbour News") + property("parsely-author", "Ann") + property("parsely-author", "Bo") + property("parsely-pub-date", "2024-03-12"),
    "",
    ["Ferry", ["Ann", "Bo"], "", "2024-03-12"],
  ],
  [
    "long-parsely",
    `<meta name="parsely-page" content='${JSON.stringify({ title: "Ferry", metadata: "x".repeat(1_001), author: "Ann" })}'>`,
    "",
    ["Ferry", "Ann", "", ""],
  ],
  [
    "affiliation",
    `<article itemscope itemtype="https://schema.org/NewsArticle"><h2 itemprop="https://schema.org/headline">Ferry</h2>
      <p itemprop="author" itemscope><i itemprop="affiliation" itemscope><b itemprop="name">Harbour College</b></i><a itemprop="url"><b itemprop="name">Ann</b></a></p>
      <p itemprop="author" itemscope itemtype="https://schema.org/Role">Photos: <i itemprop="author" itemscope><b itemprop="name">Bo</b></i></p></article>`,
    "",
    ["Ferry", ["Ann", "Bo"], "", ""],
  ],
  [
    "prefixed",
    linkedData({ "@type": "schema:Article", "schema:headline": "Ferry", "http://schema.org/author": { "@type": "Role", "schema:author": { "schema:name": "Ann" } } }),
    "",
    ["Ferry", "Ann", "", ""],
  ],
  ["array", linkedData(["Ferry", "Storm"].map((headline) => ({ "@type": "NewsArticle", headline, datePublished: "2026-03-01" }))), "", ["Plain", "", "", ""]],
  ["huge", linkedData({ "@type": "Article", headline: "x".repeat(70_000) }), "", ["Plain", "", "", ""]],
];

test("events have the headline, author, section and time of publication of their page's markup", async () => {
  await visiting(async (page) => {
    for (const [name, markup, attributes, expected] of MARKUP) {
      const path = `/markup/${name}`;
      world.ownPages.set(path, `<!doctype html><script async src="${world.edgeUrl("/tidemark.js")}" data-site="${SITE}" ${attributes}></script><title>Plain</title>${markup}`);
      await page.goto(world.origin + path);
      await page.waitForFunction(() => window.tidemark);
      await page.evaluate(() => tidemark("share"));
      await until(`the share of ${path}`, async () => (await world.sum(path, "shares")) === 1);
      const [title, authors, ...others] = expected;
      const rows = [authors].flat().map((author) => [title, author, ...others, 1, 1]);
      assert.deepEqual(await world.rows(path, ["views", "shares"], STORY), rows, name);
    }
  });
});

test("a single-page app that keeps its first markup has the titles of its later pages", async () => {
  await visiting(async (page) => {
    world.ownPages.set("/stale/a", world.page("/stale/a") + property("og:title", "First") + property("article:author", "Ann"));
    await page.goto(`${world.origin}/stale/a`);
    await counted("/stale", 1);
    await page.evaluate(() => {
      history.pushState({}, "", "/stale/b");
      document.title = "Second";
    });
    await counted("/stale", 2);
    await page.goBack();
    await counted("/stale", 3);
    const rows = await world.rows("/stale", ["views"], ["title", "author", "previous_url"]);
    assert.deepEqual(rows, [["First", "Ann", "", 2], ["Second", "", `${world.origin}/stale/a`, 1]]);
  });
});

test("a page of a single-page app has its own title or none, however late the title comes", async () => {
  await visiting(async (page) => {
    await page.goto(`${world.origin}/late/a`);
    await counted("/late", 1);
    await page.evaluate(() => {
      history.pushState({}, "", "/late/b");
      setTimeout(() => (document.title = "Second"), 1_500);
    });
    await counted("/late", 2);
    await page.evaluate(() => history.pushState({}, "", "/late/c"));
    await counted("/late", 3);
    await page.evaluate(async () => {
      const steps = ["/late/d", "Left at once", "/late/e", "Loading…"];
      for (const step of steps) {
        if (step.startsWith("/")) history.pushState({}, "", step);
        else document.title = step;
        await new Promise((resolve) => setTimeout(resolve));
      }
      setTimeout(() => (document.title = "Loaded"), 1_500);
    });
    await counted("/late", 5);
    await page.evaluate(() => (document.title = "Before its address"));
    await page.evaluate(() => history.pushState({}, "", "/late/f"));
    await counted("/late", 6);
    const rows = await world.rows("/late", ["views"], ["url", "title"]);
    assert.deepEqual(rows.map((row) => row[1]), ["A page", "Second", "", "Left at once", "Loaded", "Before its address"]);
  });
});

test("a reader who objects is not counted on later pages, and one who agrees is counted from that page on", async () => {
  await visiting(async (page) => {
    const answer = (consent) => page.evaluate((consent) => tidemark({ consent }), consent);
    await page.goto(`${world.origin}/objects/a`);
    await counted("/objects", 1);
    for (const consent of [false, true, false]) await answer(consent);
    await page.goto(`${world.origin}/objects/b`);
    await page.goto(`${world.origin}/objects/c`, { referer: "https://www.google.com/" });
    await answer(true);
    await answer(true);
    await counted("/objects/c", 1);
    const rows = await world.rows("/objects", ["views"], ["url", "source"]);
    assert.deepEqual(rows, [[`${world.origin}/objects/a`, "", 1], [`${world.origin}/objects/c`, "Google", 1]]);
    assert.equal(await page.evaluate(() => localStorage.length), 0);
  });
});

test("with data-consent, nothing is sent or stored before the reader agrees", async () => {
  await visiting(async (page) => {
    for (const path of ["/asks/a", "/asks/b", "/asks/c"]) world.ownPages.set(path, world.page(path).replace("data-site", "data-consent data-storage data-site"));
    await page.goto(`${world.origin}/asks/a`);
    await page.goto(`${world.origin}/asks/b`);
    assert.equal(await page.evaluate(() => localStorage.length + sessionStorage.length), 0);
    await page.evaluate(() => tidemark({ consent: true }));
    await page.goto(`${world.origin}/asks/c`);
    await counted("/asks/c", 1);
    await counted("/asks/b", 1);
    assert.deepEqual(await world.rows("/asks/a", ["views"]), []);
  });
});

test('with data-consent="link", the tab keeps the source until the reader answers', async () => {
  for (const consent of [false, true]) {
    await visiting(async (page) => {
      for (const path of ["/later/a", "/later/b"]) world.ownPages.set(path, world.page(path).replace("data-site", 'data-consent="link" data-storage data-site'));
      await page.goto(`${world.origin}/later/a`, { referer: "https://www.bing.com/" });
      await page.goto(`${world.origin}/later/b`, { referer: page.url() });
      await page.evaluate((consent) => tidemark({ consent }), consent);
      assert.equal(await page.evaluate(() => sessionStorage.length), 0);
      if (consent) await counted("/later", 1);
    });
  }
  assert.deepEqual(await world.rows("/later", ["views"], ["visit_source"]), [["Bing", 1]]);
});

test("an empty attribute keeps the title or the author on the device", async () => {
  await visiting(async (page) => {
    const article = { "@type": "Article", headline: "Secret", name: "Secret", "schema:name": "Secret", author: { name: "Desk" } };
    const markup = linkedData([article, { "@type": "Person", "schema:name": "Desk", familyName: "Desk" }]) + property("og:title", "Secret");
    for (const [withheld, sent] of [["title", "Desk"], ["author", "Secret"]]) {
      const path = `/inbox/${withheld}`;
      world.ownPages.set(path, `<title>Secret</title>${markup}${world.tracker(path).replace("data-site", `data-${withheld}="" data-site`)}`);
      const [post] = await Promise.all([page.waitForRequest((request) => request.postData()?.includes(path)), page.goto(world.origin + path)]);
      assert.deepEqual([...new Set(post.postData().match(/Secret|Desk/g))], [sent]);
    }
  });
});

for (const storage of ["", "data-storage"]) {
  test(`a purchase after a payment provider and a checkout belongs to its story and source ${storage}`, async () => {
    const folder = `/won-${storage.length}/`;
    const at = (name) => world.origin + folder + name;
    const provider = at("provider").replace("127.0.0.1", "localhost");
    const way = { front: at("story"), story: at("cart"), cart: provider, provider: at("address"), address: at("confirm"), confirm: at("thanks"), thanks: "" };
    for (const [name, next] of Object.entries(way)) {
      // Yoast dates every page.
      const graph = [{ "@type": "WebPage", "@id": at(name), datePublished: "2020-01-01" }];
      if (name === "story") graph.push({ "@type": "Article", headline: "Ferry", datePublished: "2024-03-12" });
      const tracker = name === "provider" ? "" : world.tracker(folder).replace("data-site", `${storage} data-site`);
      world.ownPages.set(folder + name, `<title>${name}</title>${property("og:type", "article")}${linkedData({ "@graph": graph })}${tracker}<a href="${next}">next</a>`);
    }
    // Another user agent is another visitor than that of the other tests.
    const own = await chromium.launch({ executablePath: CHROMIUM, args: [...FLAGS, `--user-agent=${AGENT.replace("140", "141")}`] });
    try {
      const page = await own.newPage();
      await page.goto(at("front"), { referer: "https://www.google.com/" });
      for (const [name, next] of Object.entries(way)) {
        if (name !== "provider") await counted(folder + name, 1);
        if (next) await Promise.all([page.waitForURL(next), page.click("a")]);
      }
      const posted = page.waitForRequest((request) => request.postData()?.includes("purchase"));
      await page.evaluate(() => tidemark("purchase", { values: { revenue_cents: 990 }, dimensions: { currency: "EUR" } }));
      // Another edge would depend on this.
      const known = (await posted).postDataJSON().trail?.known ?? "";
      assert.equal(Buffer.from(known.slice(4), "base64url").includes(at("story")), !!storage);
      await until("the purchase counts", () => world.sum(folder, "revenue_cents"));
      const [row] = await world.rows(folder, ["revenue_cents"], ["visit_story", "visit_entry", "visit_source", "currency"]);
      assert.deepEqual(row, [at("story"), at("front"), "Google", "EUR", 990]);
    } finally {
      await own.close();
    }
  });
}

test("a reader is loyal with visits on 5 of the last 14 days", async () => {
  await visiting(async (page) => {
    const visits = [[1, 8, ""], [2, 8, ""], [3, 8, ""], [4, 8, ""], [4, 20, ""], [14, 23, "loyal"], [16, 0, ""]];
    for (const [day, hour, loyalty] of visits) {
      const path = `/returning-${day}-${hour}`;
      await page.clock.setFixedTime(new Date(2025, 0, day, hour));
      const [post] = await Promise.all([page.waitForRequest("**/v1/collect"), page.goto(world.origin + path)]);
      assert.doesNotMatch(post.postData(), /days/);
      await counted(path, 1);
      assert.deepEqual(await world.rows(path, ["views"], ["visitor_type", "loyalty"]), [[day === 1 ? "new" : "returning", loyalty, 1]], path);
      await page.goto("about:blank");
    }
  });
});

test("a call names the reader of the waiting view and of later events, and is no consent", async () => {
  await visiting(async (page) => {
    const call = `<script>window.tidemark = window.tidemark || function () { (tidemark.q = tidemark.q || []).push(arguments); };
      tidemark({ reader: "registered" });</script>`;
    const tracker = world.tracker("/reader").replace("async", 'data-dim-reader="anonymous"');
    world.ownPages.set("/reader/asks", tracker.replace("data-site", "data-consent data-site") + call);
    world.ownPages.set("/reader/early", call + tracker);
    world.ownPages.set("/reader/late", tracker + call);
    for (const name of ["asks", "early", "late"]) await page.goto(`${world.origin}/reader/${name}`);
    await counted("/reader", 2);
    await page.evaluate(() => {
      tidemark({ reader: "subscriber" });
      history.pushState(null, "", "/reader/next");
      document.title = "Next";
    });
    await counted("/reader/next", 1);
    assert.deepEqual(await world.rows("/reader", ["views"], ["reader"]), [["registered", 2], ["subscriber", 1]]);
    assert.equal(await page.evaluate(() => localStorage.length), 0);
  });
});

test("a page with the toolbar of a writer in WordPress sends nothing", async () => {
  await visiting(async (page) => {
    world.ownPages.set("/toolbar", `<li id="wp-admin-bar-new-post"></li>${world.page("/toolbar")}`);
    await page.goto(`${world.origin}/toolbar`);
    await page.evaluate(() => {
      dispatchEvent(new Event("online"));
      document.querySelector("li").remove();
      tidemark("share");
    });
    await until("the share", () => world.sum("/toolbar", "shares"));
    assert.equal(await world.sum("/toolbar", "views"), 0);
  });
});
