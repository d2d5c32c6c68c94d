// Tests in a browser of what the pages of blogs and their readers tell: plain markup, read depth, and links that lead out.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";
import { AS_READER, SITE, World, until } from "./world.mjs";

/** Headless Chromium would count as a bot. */
const AGENT = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";
const FLAGS = [AS_READER, `--user-agent=${AGENT}`, "--no-sandbox", "--disable-gpu", "--disable-background-networking", "--disable-component-update"];

let world;
let browser;
let page;

before(async () => {
  world = await World.start();
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: FLAGS });
  page = await browser.newPage({ viewport: { width: 800, height: 500 } });
});

after(async () => {
  await browser?.close();
  await world?.end();
});

/** Makes the tracker send all that it has. */
const flush = () => page.evaluate(() => dispatchEvent(new Event("pagehide")));

async function open(path, html, attributes = "") {
  world.ownPages.set(path, `<!doctype html><script src="${world.edgeUrl("/tidemark.js")}" data-site="${SITE}" ${attributes}></script>${html}`);
  await page.goto(world.origin + path);
  await page.evaluate(() => dispatchEvent(new Event("online")));
}

const meta = (name, content) => `<meta name="${name}" content="${content}">`;
const linked = (data) => `<script type="application/ld+json">${JSON.stringify(data)}</script>`;
const time = (day) => `<time datetime="2024-03-${day}T10:15:00Z">Tuesday</time>`;
const link = (rel, text) => `<a rel="${rel}" href="/about">${text}</a>`;
const teaser = (day) => `<article><h2><a href="/storm-${day}">Storm</a></h2>${time(day)}${link("author", "Di Fox")}${link("tag", "wind")}</article>`;
const post = (content) => `<article><h1>Ferry line opens</h1>${content}</article>`;
const YOAST = meta("og:type", "article") + linked({ "@graph": [{ "@type": "WebPage", "@id": "#webpage", datePublished: "2024-03-12T10:15:00Z" }] });
const DATED = { published_at: "2024-03-12T10:15:00Z" };
const NO_STORY = { published_at: "", author: "", tag: "" };
const TITLED = { title: "Ferry line opens" };

/** Name, markup, and the expected dimensions. */
const PAGES = [
  ["a plain time", post(time(12)), DATED],
  ["a post with empty JSON-LD", `${linked({ "@type": "Article" })}<body class="single">${post(time(12))}`, DATED],
  ["a time and its update", post(time(12) + time(14)), DATED],
  ["an update before the time of a post", `<body class="single">${post(time(14) + time(12))}`, DATED],
  ["an update before a marked time", post(time(14) + time(12).replace(">", ' class="published">')), DATED],
  ["a time among those of comments and teasers", time(20) + post(`<div id="comments">${time(13)}</div>${time(12)}`) + teaser(11), { ...NO_STORY, ...DATED }],
  ["a heading above its article", `<h1>Ferry line opens</h1><article>${time(12)}</article>${teaser(11)}`, DATED],
  ["a list of teasers", `<h1>Travel</h1>${teaser(12)}${teaser(11)}`, NO_STORY],
  ["a list of one teaser", `<h1>Travel</h1>${teaser(12)}`, NO_STORY],
  ["a list within one article", `<article><h1>Archive</h1><li>${time(12)}<li>${time(11)}</article>`, NO_STORY],
  ["a post of an old theme", `<h1>Ferry line opens</h1>${time(12)}${link("category", "Local")}${link("tag", "ferry")}`, { ...DATED, section: "Local", tag: "ferry" }],
  ["a category of an old theme", `<h1>Category: Local</h1>${time(12)}${link("category", "Local")}`, NO_STORY],
  ["the time of an order", `<main><h1>Thanks</h1>${time(12)}</main>`, NO_STORY],
  ["the time of an order in an article", `<article><h1>Thank you for your order</h1>${time(12)}</article>`, NO_STORY],
  ["a form for a card in an article", `<article><h1>Maksu</h1>${time(12)}<input autocomplete="cc-number"></article>`, NO_STORY],
  ["a hidden page with older Yoast", YOAST + meta("robots", "noindex, follow"), NO_STORY],
  ["a date with an id", post('<p id="datum">12.03.2024 10:15</p>'), { published_at: "2024-03-12T10:15:00" }],
  ["a date in a notice", post('<p id="mandatory">12.03.2024 10:15</p>').replace("</h1>", "</h1><p>Storm</p>"), NO_STORY],
  ["a post about search engines", YOAST + meta("description", "When to use noindex"), DATED],
  ["a British date", `<html lang="en-GB">${post('<p class="date">12/03/2024</p>')}`, { published_at: "2024-03-12" }],
  ["a line about a post", `<body class="single">${post('<p class="post-meta">March 12, 2024 by Ann Lee | 3 comments</p>')}`, { author: "Ann Lee", published_at: "2024-03-12" }],
  ["an accent as a character of its own", post(link("author", "Rene&#x301;e Lee")), { author: "Renée Lee" }],
  ["a post with older Yoast", YOAST, DATED],
  ["a checkout with Yoast", `${YOAST}<body class="page page-id-7">${post(time(12) + link("author", "admin"))}`, NO_STORY],
  [
    "tags beside those of a sidebar",
    `<body class="single has-sidebar"><h1>Ferry</h1>${link("category tag", "Local")}${link("tag", "ferry")}${link("tag", "#harbour")}
      <div id="sidebar">${link("tag", "wind")}</div><aside>${link("tag", "rain")}</aside>`,
    { section: "Local", tag: "ferry+harbour" },
  ],
  ["tags in a box of their own", post(`<aside class="tags">${link("tag", "ferry")}</aside>`), { tag: "ferry" }],
  [
    "a theme with classes of its own",
    post(`${time(12)}<p class="post-byline">Ann Lee</p><a class="blog-category">Local</a>`),
    { author: "Ann Lee", section: "Local" },
  ],
  ["joined sections", linked({ "@type": "Article", articleSection: "Local, Ferry, Harbour, Tickets" }), { section: "Local" }],
  ["sections with semicolons", linked({ "@type": "Article", articleSection: "Local; Ferry" }), { section: "Local" }],
  ["a section with a comma", linked({ "@type": "Article", articleSection: "Food, Drink & Travel" }), { section: "Food, Drink & Travel" }],
  ["a title that begins like a placeholder", "<title>Loading 组件的用法</title>", { title: "Loading 组件的用法" }],
  ["a placeholder with several dots", "<title>Loading……</title>", { title: "" }],
  ["a heading outside of main", "<title>Ferry line opens | Harbour Gazette Online</title><h1>Ferry line opens</h1>", TITLED],
  ["a heading below the name of its site", "<title>Ferry line opens | Harbour Gazette</title><h1>Harbour Gazette</h1><h2>Ferry line opens</h2>", TITLED],
  ["a headline after the name of its site", `<title>Harbour Gazette » Ferry line opens</title>${post("")}`, TITLED],
  ["a title as the application's name", `<title>Ferry line opens - Harbour News</title>${meta("application-name", "Ferry line opens - Harbour News")}`, TITLED],
  ["an author in a link", `${link("author", "Ann Lee")}<footer>Theme by ${link("author", "Di Fox")}</footer>`, { author: "Ann Lee" }],
  ["an author in microdata of a blog", '<div itemscope itemtype="https://schema.org/Blog"><b itemprop="author">Ann Lee</b></div>', { author: "Ann Lee" }],
  ["a site as the author", meta("og:site_name", "Harbour News") + meta("author", "Harbour News") + post(link("author", "Ann")), { author: "Ann" }],
  ["a designer as the author", meta("author", "Di Fox") + post(link("author", "Ann Lee")), { author: "Ann Lee" }],
  ["a designer beside a byline", meta("author", "Di Fox") + post(`${time(12)}<p class="byline">By Ann Lee</p>`), { author: "Ann Lee" }],
  ["a link to one of two authors", meta("author", "Ann Lee, Bo Chen") + post(link("author", "Ann Lee")), { author: "Ann Lee+Bo Chen" }],
  ["a link that mentions the author", post(link("author", "Ann Lee") + link("author", "Follow Ann Lee")), { author: "Ann Lee" }],
  ["a link to all posts", post(link("author", "View all posts by Ann Lee")), { author: "Ann Lee" }],
  ["a byline with a time", post('<p class="byline">Ann Lee, Bo Chen y Cy Diaz <time>12.03.2024 10:15</time></p>'), { author: "Ann Lee+Bo Chen+Cy Diaz" }],
  [
    "two lists of keywords",
    meta("og:site_name", "Harbour News") + meta("keywords", "ferry, harbour") + meta("keywords", "Harbour News, daily") + post(time(12)),
    { tag: "ferry+harbour" },
  ],
];

test("the markup of blogs is read", async (context) => {
  for (const [at, [, html]] of PAGES.entries()) await open(`/blog/${at}/`, html);
  await until("all views", async () => (await world.sum("/blog/", "views")) === PAGES.length);
  for (const [at, [name, , expected]] of PAGES.entries()) {
    await context.test(name, async () => {
      for (const [dimension, value] of Object.entries(expected)) {
        const rows = await world.rows(`/blog/${at}/`, ["views"], [dimension]);
        assert.equal(rows.map(([text]) => text).sort().join("+"), value, dimension);
      }
    });
  }
});

test("the read depth is the mean of the deepest points of views, within the story's text", async () => {
  const html = '<body style="margin: 0"><article style="height: 2000px"></article><div id="comments" style="height: 9000px"></div>';
  const scrollTo = (top) =>
    page.evaluate(async (top) => {
      // The tracker sends the depth with at least a millisecond of reading time.
      document.dispatchEvent(new Event("visibilitychange"));
      scroll(0, top);
      await new Promise((resolve) => addEventListener("scroll", () => setTimeout(resolve, 5), { once: true }));
    }, top);
  for (const tops of [[500, 700, 100], [5_000]]) {
    await open(`/depth/${tops.length}`, html);
    for (const top of tops) await scrollTo(top);
    await flush();
  }
  await until("all gains", async () => (await world.sum("/depth", "depth_gains")) >= 160);
  assert.deepEqual(await world.rows("/depth", ["read_depth", "depth_views"], []), [[80, 2]]);
  const passed = [0, 0, 0, 0, 0];
  for (const [marks, events] of await world.rows("/depth", ["count()"], ["depth_marks"])) {
    const [first, last] = marks.split("-").map(Number);
    for (let mark = first; mark <= last; mark += 25) passed[mark / 25] += events;
  }
  assert.deepEqual(passed, [2, 2, 2, 1, 1], "each view passes a mark once");
});

const SHORT = '<div class="entry-content" style="height: 200px">Storm</div>';
const WORDS = "Storm ".repeat(300);
const long = (end, style = "height: 1000px") => `<main><article><div class="entry-content" style="${style}">${WORDS}${end}</div></article></main>`;
const paid = (isAccessibleForFree) => linked({ "@type": "NewsArticle", isAccessibleForFree });
const scrolled = (name) => `<script>document.querySelector("${name}").scrollTop = 500</script>`;
const pane = (id, texts, style = "") => `<div id="${id}" style="height: 500px; overflow: auto; ${style}">${SHORT.repeat(texts)}</div>`;
const HEADING = '<h1 style="margin: 0; height: 0">Ferry</h1>';
const block = (height) => `<div style="height: ${height}px">Storm</div>`;
const frame = (height, content, style = "") => `<div id="frame" style="height: ${height}px; overflow: auto; ${style}">${content}</div>`;
const UNMEASURED = 0;

/** Name, markup, and the expected depth. */
const DEPTHS = [
  ["a list", `<main>${SHORT.repeat(10)}</main>`, 25],
  ["a text that has scrolled within itself", `<main style="height: 500px; overflow: auto">${SHORT.repeat(10)}</main>${scrolled("main")}`, 50],
  ["a body that has scrolled within itself", `<style>html, body { height: 100%; overflow-x: hidden }</style>${SHORT.repeat(10)}${scrolled("body")}`, 50],
  ["a pane at its start", pane("text", 10), 25],
  ["a pane that has scrolled", pane("text", 10) + scrolled("#text"), 50],
  ["a pane in main, below a header", `<header style="height: 100px"></header><main>${pane("text", 10, "height: 400px")}</main>${scrolled("#text")}`, 45],
  ["a pane above a bar", pane("text", 10, "height: 300px"), 15],
  ["a low pane", frame(200, HEADING + block(2_000)), 10],
  ["a low pane below its heading", HEADING + frame(200, block(2_000)), 10],
  ["a pane whose text would fit on the screen", frame(300, HEADING + block(500)) + block(200), 60],
  ["a pane above a long footer", frame(400, HEADING + block(2_000)) + block(1_000), 20],
  ["a pane at a side", frame(500, HEADING + block(2_000), "width: 300px"), 25],
  ["a pane that a script scrolls", frame(500, block(2_000), "overflow: hidden") + scrolled("#frame"), 50],
  ["a pane that reaches below the screen", block(100) + frame(500, HEADING + block(2_000)), 20],
  ["an article in a low pane", frame(200, `<article>${block(2_000)}</article>${block(900)}`) + scrolled("#frame"), 35],
  ["an article that is a low pane", `<article style="height: 200px; overflow: auto">${block(2_000)}</article>`, 10],
  ["a folded article", frame(300, `<article>${block(2_000)}</article>`, "overflow: hidden") + block(900) + scrolled("html"), 15],
  ["a text in a high fold", `<article style="height: 800px; overflow: hidden">${block(2_000)}</article>${block(900)}${scrolled("html")}`, 40],
  ["a text that a script moves", `<main style="position: fixed; inset: 0; overflow: hidden"><div style="transform: translateY(-500px)">${HEADING}${block(2_000)}</div></main>`, 50],
  ["a text with comments in its article", `<article>${block(1_000)}<div id="comments">${block(3_000)}</div></article>`, 50],
  ["a story before the card of another", `<article>${block(2_000)}</article><div class="post-content">Wind</div>`, 25],
  ["a story beside a box with the site's name", `<title>Harbour</title><article>${HEADING}${block(2_000)}</article><aside><article><h1>Harbour</h1></article></aside>`, 25],
  ["an article that clips a decoration", `<article style="height: 1000px; overflow: hidden">${block(1_300)}</article>${block(900)}<script>scroll(0, 900)</script>`, 100],
  ["an article that clips a pixel more", `<article style="height: 1000px; overflow: hidden">${block(1_301)}</article>${block(900)}<script>scroll(0, 900)</script>`, 77],
  ["a span that is a block", `<article><span itemprop="articleBody" style="display: block">${block(1_000)}</span>${block(3_000)}</article>`, 50],
  ["a hidden text", `<article>Storm<div class="entry-content" hidden>${WORDS}</div></article>`, UNMEASURED],
  ["a heading in a main of its own", `<main>${HEADING}</main><main>${block(2_000)}</main>`, 25],
  ["a text in a span", `<article><span itemprop="articleBody">${block(2_000)}</span></article>`, UNMEASURED],
  ["a story before a closed dialog with its own main", `<main>${HEADING}${block(2_000)}</main><dialog><main>Hello</main></dialog>`, 25],
  ["an article far below its heading", `<main>${HEADING}${block(900)}<article>${block(400)}</article></main>${scrolled("html")}`, 25],
  ["a card that is a pixel further down", `<main>${HEADING}${block(901)}<article>${block(400)}</article></main>${scrolled("html")}`, 77],
  ["a story that is scrolled past at once", `<article>${block(1_000)}</article>${block(2_000)}<script>scroll(0, 2000)</script>`, 100],
  ["a heading on a cropped picture", `<article>${frame(400, HEADING + block(900), "overflow: hidden")}${block(600)}</article>`, 50],
  ["a story with a long listing", `<article>${HEADING}${frame(300, block(4_000))}${block(700)}</article>`, 50],
  ["a body whose overflow is the window's", `<style>body { height: 100vh; overflow-x: hidden }</style>${HEADING}${block(2_000)}${scrolled("html")}`, 50],
  ["an article in a box that clips only its sides", frame(500, `<article>${block(2_000)}</article>`, "overflow: clip visible") + scrolled("html"), 50],
  ["a pane with a listing", frame(500, HEADING + frame(300, block(900)) + block(1_700)), 25],
  ["a pane below a dialog", frame(500, HEADING + block(2_000)) + frame(300, block(600), "position: fixed; inset: 0"), 25],
  ["a pane in a body that scrolls", `<style>html, body { height: 100%; overflow-x: hidden }</style>${block(100)}${frame(500, HEADING + block(2_000))}`, 20],
  ["a short story with a listing", `<article>${block(100)}${frame(200, block(2_000))}</article>${block(900)}`, 100],
  ["columns that are cut to one height", frame(1_000, HEADING + block(9_999), "overflow: hidden"), 50],
  ["a pane of just under 1.3 screens", frame(649, HEADING + block(2_000), "overflow: hidden"), 25],
  ["a box of 1.3 screens, which is no pane", frame(650, HEADING + block(2_000), "overflow: hidden"), 77],
  ["a heading in a box that scrolls a little", `<main>${frame(500, HEADING + block(700))}${block(500)}</main>`, 50],
  ["a narrow pane", pane("text", 10, "margin: auto; width: 200px"), 25],
  ["a short page with a closed drawer", SHORT + pane("menu", 10, "position: fixed; left: -600px; width: 600px"), 100],
  ["a short page with a closed dialog", SHORT + pane("dialog", 10, "position: fixed; inset: 0; visibility: hidden"), 100],
  ["a short story with a closed transcript", `<article>${SHORT}<details><div>${SHORT.repeat(10)}</div></details></article>`, 100],
  ["a short story with a cropped picture", '<article>Storm<div style="height: 300px; overflow: hidden"><svg height="2000"></svg></div></article>', 100],
  ["an article without a box", `<article style="display: contents">${SHORT.repeat(10)}</article>`, UNMEASURED],
  ["a story below a menu for subscribers", `<nav style="height: 0">For subscribers</nav><main style="height: 1000px">${WORDS}</main>`, 50],
  ["a story about a club", long("<p>The pool is open to members only. Click Sign in to continue.</p>"), 50],
  ["a pane beside a longer menu", pane("menu", 40, "float: left; width: 200px") + pane("text", 10) + scrolled("#text"), 50],
  ["a short page above a pane of comments", SHORT + pane("comments", 10, "height: 200px"), 100],
  ["a bare page that has scrolled", SHORT.repeat(10) + scrolled("html"), 50],
  ["a bare page with a positioned text", `Harbour News<div style="position: absolute; top: 0">${SHORT.repeat(10)}</div>`, 25],
  ["a story with a closed dialog", long('<div class="paywall-modal" style="visibility: hidden">Tilaa</div>'), 50],
  ["a story with a feed", long("<p>Subscribe in a reader</p><p>Subscribe to keep up</p><p>Prices rise for its subscribers.</p>"), 50],
  ["a short bare page", `${meta("description", "Subscribe")}<p>Storm</p>`, 100],
  ["a short story", `<main><article>${SHORT}</article></main><footer>Subscribe</footer>`, 100],
  ...["Lissabon", "Lissabonner Vertrag", "Gabon", "abondance", "subscript"].map((word) => [`a short story with ${word}`, `<article>${SHORT}${word}</article>`, 100]),
  ...["Digitalabonnement", "S'abonner", "Abbonati", "Suscripción"].map((word) => [`a short teaser with ${word}`, `<article>${SHORT}${word}</article>`, UNMEASURED]),
  ...["A gift for patient subscribers", "She flew to Berlin to continue reading law", "They subscribe to Readly"].map((words) => [words, long(words), 50]),
  ["a recipe with gluten", linked({ "@type": "Recipe", glutenFree: false }) + long(""), 50],
  ["a story with a wall of pictures", long('<div class="displaywall">Ferries</div>'), 50],
  ["a story with a newsletter", paid(true) + long("<p>Subscribe to our newsletter</p>"), 50],
  ["a story with a hidden offer", long('<div class="paywall" hidden>Subscribe to continue reading</div>'), 50],
  ["a story with a place for an offer", long('<div id="paywall"></div>'), 50],
  ["a story with a badge", long('<span class="paywall-badge">Plus</span>'), 50],
  ["a story beside a paid one", `${long("")}<aside><div class="teaser-paywall">Ferry line opens</div></aside>`, 50],
  ["a paid story without an offer", paid(false) + long(WORDS), 50],
  ["a paid text that is open", paid(false) + long(`<div class="paywall">${WORDS}</div>`), 50],
  ["a paid teaser in a marked box", `${paid(false)}<article style="height: 1000px"><div class="is-paywalled">${WORDS}</div></article>`, UNMEASURED],
  ["paid paragraphs that are open", paid(false) + long('<p class="paywall">The storm has closed the harbour for the third day in a row.</p>'.repeat(20), "height: 1000px; font-size: 9px"), 50],
  ["a subscriber's story", `<script>tidemark({ reader: "subscriber" })</script>${paid(false)}${long("<p>For subscribers</p>")}`, 50],
  ["a short teaser with a box", `<main><article>${SHORT}</article></main><p class="paywall">Pay</p>`, UNMEASURED],
  ["a short teaser with words", `<article>${SHORT}<p>Only subscribers can read on.</p></article>`, UNMEASURED],
  ["a short teaser on a bare page", "<p>Storm</p><p>Subscribe</p>", UNMEASURED],
  ["a short teaser with a link", `<article>${SHORT}</article><a href="/abonnement">Lire la suite</a>`, UNMEASURED],
  ["a short teaser in a marked page", `<body class="has-paywall"><main><article>${SHORT}</article></main>`, UNMEASURED],
  ["a long teaser with a fixed box", long('<div class="paywall"><p style="position: fixed">Tilaa</p></div>'), UNMEASURED],
  ["a long teaser with other words", long("<p>Subscribe now to keep reading</p>"), UNMEASURED],
  ["a clipped text", long("<p>Subscribe</p>", "height: 50px; overflow: hidden"), UNMEASURED],
  ["a long teaser with a box", `${long("")}<div class="Paywall_box"><a class="Paywall_button">Tilaa</a></div>`, UNMEASURED],
  ["a long teaser with a frame", long('<div id="paywall"><iframe></iframe></div>'), UNMEASURED],
  ["a long teaser whose rest is hidden", long(`<div class="paywall" hidden>${WORDS}</div><div class="paywall-offer">Tilaa</div>`), UNMEASURED],
  ["a long teaser of Ghost", long("<aside><h2>This post is for paying subscribers only</h2></aside>"), UNMEASURED],
  ["a long teaser with words", long("<p>Subscribe now to continue reading</p>"), UNMEASURED],
  ["a long teaser on a bare page", `<div style="height: 1000px">${WORDS}</div>Subscribe to read on`, UNMEASURED],
  ["a long teaser of a paid story", paid(false) + long(`${WORDS}<a href="/plus">Jetzt abonnieren</a>`), UNMEASURED],
  ["a long teaser with False as a text", paid("False") + long(`${WORDS}<p>Suscríbete</p>`), UNMEASURED],
  ["a long teaser in another language", paid(false) + long("<p>Tilaa</p>"), UNMEASURED],
  ["a short teaser in another language", `${paid(false)}<article>${SHORT}Tilaa</article>`, UNMEASURED],
  ["a long teaser with a section", long('<section class="c-paywall">Tilaa</section>'), UNMEASURED],
  ...["To continue reading, please subscribe", "Register to continue reading", "Available to subscribers only"].map((words) => [words, long(words), UNMEASURED]),
  ["a long teaser for members", long("<p>This content is for Gold members only.</p>"), UNMEASURED],
  ["a short teaser before a login", `<article>${SHORT}Log in to continue reading</article>`, UNMEASURED],
];

/** Makes the tracker measure the depth, and gives it a reading time to send that with. */
const glance = () =>
  page.evaluate(async () => {
    document.dispatchEvent(new Event("visibilitychange"));
    dispatchEvent(new Event("scroll"));
    await new Promise((resolve) => setTimeout(resolve, 5));
  });

async function assertDepth(path, depth) {
  await glance();
  // In one task, so that no timer of the tracker posts the share ahead of the depth.
  await page.evaluate(() => {
    tidemark("share");
    dispatchEvent(new Event("pagehide"));
  });
  await until("the last post", () => world.sum(path, "shares"));
  assert.deepEqual(await world.rows(path, ["depth_gains", "depth_views"], []), [[depth, depth === UNMEASURED ? 0 : 1]]);
}

test("the depth is right in any layout, and a teaser has none", async (context) => {
  for (const [at, [name, html, depth]] of DEPTHS.entries()) {
    await context.test(name, async () => {
      const path = `/teaser/${at}/`;
      await open(path, `<body style="margin: 0">${html}`);
      await assertDepth(path, depth);
    });
  }
});

test("a story that begins below the screen is measured after a jump", async () => {
  await open("/jump", `<body style="margin: 0">${block(600)}<article>${block(2_000)}</article>`);
  await glance();
  await page.evaluate(() => scroll(0, 1_100));
  await assertDepth("/jump", 50);
});

test("a short page without a doctype is read to its end", async () => {
  world.ownPages.set("/quirks", `${world.tracker("/quirks")}<h1>Ferry</h1>`);
  await page.goto(`${world.origin}/quirks`);
  await until("the view", () => world.sum("/quirks", "views"));
  await assertDepth("/quirks", 100);
});

test("a story is measured once a script has put it in the place of its teaser", async () => {
  await open("/unlocked", `<body style="margin: 0"><article>${SHORT}Subscribe</article>`);
  await glance();
  await page.evaluate((words) => {
    document.body.innerHTML = `<div class="entry-content" style="height: 2000px">${words}</div>`;
  }, WORDS);
  await until("the depth", async () => {
    await glance();
    await flush();
    return world.sum("/unlocked", "depth_views");
  });
  assert.equal(await world.sum("/unlocked", "depth_gains"), 25);
});

test("each page of a single-page app has its own depth", async () => {
  await open("/routed/a", `<body style="margin: 0">${block(2_000)}${scrolled("html")}`);
  await glance();
  await page.evaluate(() => {
    history.pushState({}, "", "/routed/b");
    scroll(0, 0);
    dispatchEvent(new Event("online"));
  });
  await glance();
  await flush();
  await until("both depths", async () => (await world.sum("/routed", "depth_views")) === 2);
  assert.deepEqual([await world.sum("/routed/a", "depth_gains"), await world.sum("/routed/b", "depth_gains")], [50, 25]);
});

test("a page of a single-page app is measured if it opens in its middle", async () => {
  await open("/anchored/a", `<body style="margin: 0"><main>${HEADING}${block(2_000)}</main>`);
  await glance();
  await page.evaluate(() => {
    document.querySelector("h1").textContent = "Storm";
    history.pushState({}, "", "/anchored/b");
    scroll(0, 1_000);
    dispatchEvent(new Event("online"));
  });
  await assertDepth("/anchored/b", 75);
});

test("the next view of an endless page does not measure the first story, unless it is at the very top", async () => {
  const story = (headline, height = 2_000) => `<article>${HEADING.replace("Ferry", headline)}${block(height)}</article>`;
  for (const [top, depth] of [[2_000, UNMEASURED], [250, UNMEASURED], [1, UNMEASURED], [0, 100]]) {
    const next = `/endless/${top}`;
    await open("/endless/first", `<title>Ferry</title><body style="margin: 0">${story("Ferry", Math.max(top, 300))}`);
    await glance();
    await page.evaluate(([html, top, next]) => {
      document.body.insertAdjacentHTML("beforeend", html);
      scroll(0, top);
      history.replaceState({}, "", next);
      document.title = "Storm";
      dispatchEvent(new Event("online"));
    }, [story("Storm"), top, next]);
    await assertDepth(next, depth);
  }
});

test("clicks on links to other sites and to files count with data-links, and can be goals", async () => {
  const targets = ["https://ann:secret@other.example/a?token=1#b", "/times.PDF?v=2", "/next", `https://pay.${SITE}/`, "mailto:ann@other.example"];
  const links = `${targets.map((href) => `<a href="${href}"><b>link</b></a>`).join("")}<a download="fares.csv" href="data:,1"><b>link</b></a>`;
  for (const attribute of ["", "data-links"]) {
    await open(`/links/${attribute}`, `<body onclick="return false">${links}`, attribute);
    await page.evaluate(() => {
      for (const text of document.querySelectorAll("b")) text.click();
    });
    await flush();
  }
  await until("the clicks of both pages", async () => (await world.sum("/links", "link_clicks")) === 4);
  const expected = { outbound_link: ["https://other.example/a"], download: ["fares.csv", `${world.origin}/times.PDF`] };
  for (const [kind, urls] of Object.entries(expected)) {
    await fetch(`http://${world.http}/v1/goals?site=${SITE}`, { method: "POST", body: JSON.stringify({ name: kind, kind }) });
    const rows = await world.query({ filters: [{ dimension: "goal", in: [kind] }], groupBy: ["link_url"], measures: ["conversions"] });
    assert.deepEqual(rows.sort(), urls.map((url) => [url, 1]));
  }
});

test("links in drawings, image maps and web components count", async () => {
  const component = (inside, content) => `<span><template shadowrootmode="open">${inside}</template>${content}</span>`;
  const links = [
    '<svg><a href="https://other.example/drawing?token=1"><use href="#icon" class="hit" /></a><a xlink:href="../map.pdf" class="hit"></a></svg>',
    '<map><area href="https://other.example/area" class="hit"></map>',
    component('<a href="https://other.example/inside" class="hit"></a>', ""),
    component('<a href="https://other.example/slot"><slot></slot></a>', '<b class="hit"></b>'),
    `<a href="https://other.example/around">${component('<b class="hit"></b>', "")}</a>`,
    '<svg><image href="//[" class="hit" /><a href="//[" class="hit"></a></svg><a class="hit"></a>',
  ];
  await open("/shapes/a", `<body onclick="return false">${links.join("")}`, "data-links");
  for (const element of await page.locator(".hit").all()) await element.dispatchEvent("click");
  await page.evaluate(() => tidemark("share"));
  await flush();
  const targets = async () => (await world.rows("/shapes", ["count()"], ["link_url", "kind"])).filter(([url]) => url).sort();
  await until("all clicks", async () => (await world.sum("/shapes", "shares")) && (await targets()).length >= 6);
  const outbound = ["area", "around", "drawing", "inside", "slot"].map((name) => [`https://other.example/${name}`, "outbound_link", 1]);
  assert.deepEqual(await targets(), [[`${world.origin}/map.pdf`, "download", 1], ...outbound]);
});
