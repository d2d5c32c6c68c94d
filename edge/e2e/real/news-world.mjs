// A small news site with the tracker, and a record of the script errors of its pages and of the dashboard.

import { text } from "node:stream/consumers";
import { SITE } from "../world.mjs";
import { DASHBOARD, EDGE, ProxiedWorld } from "./proxied-world.mjs";

/** Time that the server takes for the page `/slow`. */
export const SLOW_MS = 400;

const ARTICLE = {
  "@context": "https://schema.org",
  "@type": "NewsArticle",
  headline: "Fish &amp; ships in Tromsø",
  author: [{ "@type": "Person", name: "Ann Lee" }, { "@type": "Person", name: "Bo Chen" }],
  articleSection: "Harbour",
  keywords: ["fish", "ships"],
  datePublished: "2024-03-05T09:30:45+0100",
};
const CONTENT = {
  "/": '<p><a id="first" href="/story/1">First story</a><p><a id="second" href="/story/2">Second story</a>',
  "/markup/json-ld": `<script type="application/ld+json">${JSON.stringify(ARTICLE)}</script>`,
  "/markup/microdata": `<article itemscope itemtype="https://schema.org/NewsArticle"><h1 itemprop="headline">A new bridge</h1>
    <p itemprop="author" itemscope itemtype="https://schema.org/Person">By <span itemprop="name">Cy Diaz</span></p>
    <p itemprop="articleSection">Town</p><time itemprop="datePublished" datetime="2024-03-06 10:15:00">Wednesday</time></article>`,
  "/markup/open-graph": `<meta property="og:type" content="article"><meta property="og:title" content="Storm ahead | The Post">
    <meta property="og:site_name" content="The Post"><meta name="author" content="Di Evans"><meta property="article:section" content="Weather">
    <meta property="article:tag" content="storm"><meta property="article:published_time" content="2024-03-07T23:00:00-05:00">`,
  "/leave/at-once": '<script>addEventListener("load", () => location.replace("/untracked"))</script>',
  "/untracked": '<a id="tab" href="/leave/closed" target="_blank">New tab</a>',
};
const RECORDER = '<script src="/errors.js"></script>';

/** Runs in each page, because WebDriver has no command for a page's errors. */
function recordErrors() {
  const report = (error) => navigator.sendBeacon("/errors", `${location.href}: ${error}`);
  addEventListener("error", (event) => report(event.message ?? `cannot load ${event.target.outerHTML}`), true);
  addEventListener("unhandledrejection", (event) => report(event.reason));
  addEventListener("securitypolicyviolation", (event) => report(`${event.violatedDirective} blocks ${event.blockedURI}`));
}

export class NewsWorld extends ProxiedWorld {
  errors = [];

  async route(request, reply) {
    if (request.url === "/errors.js") return reply.writeHead(200, { "content-type": "text/javascript" }).end(`(${recordErrors})()`);
    if (request.url !== "/errors") return super.route(request, reply);
    this.errors.push(await text(request));
    reply.end();
  }

  async serveDashboard(request, reply) {
    if (!request.url.startsWith("/?")) return super.serveDashboard(request, reply);
    const page = await fetch(`http://${this.http}${request.url}`);
    for (const name of ["content-type", "content-security-policy"]) reply.setHeader(name, page.headers.get(name));
    reply.writeHead(page.status).end((await page.text()).replace("<head>", `<head>${RECORDER}`));
  }

  serve({ url }, reply) {
    reply.writeHead(url.startsWith("/missing/") ? 404 : 200, { "content-type": "text/html; charset=utf-8" });
    setTimeout(() => reply.end(this.page(url)), url === "/slow" ? SLOW_MS : 0);
  }

  page(path) {
    const title = path === "/missing/titled" ? "Page not found | The Post" : "The Post";
    const tracker = path === "/untracked" ? "" : `<script async src="${EDGE}/tidemark.js" data-site="${SITE}" data-dashboard="${DASHBOARD}"></script>`;
    return `<!doctype html><title>${title}</title><meta property="og:site_name" content="The Post">${RECORDER}${tracker}${CONTENT[path] ?? ""}<p id="text">Some text.</p>`;
  }

  /** Posts events to the node, as a server would. */
  async send(events) {
    const reply = await fetch(`http://${this.http}/v1/events`, { method: "POST", body: JSON.stringify({ site: SITE, events }) });
    if (!reply.ok) throw new Error(await reply.text());
  }
}
