// A profile of Chromium with the methods of `SmallBrowser`. Its proxy serves all hosts itself, and passes posts to the reader's line.

import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { until } from "../world.mjs";
import { headHtml } from "./pages.mjs";
import { installTimers } from "./timers.mjs";

/** Counts the posts whose replies the tracker has not got yet. */
function countPosts(window) {
  const { fetch } = window;
  window.openPosts = 0;
  window.fetch = async (...request) => {
    window.openPosts++;
    const reply = await fetch(...request);
    const body = await reply.text();
    window.openPosts--;
    return Object.assign(reply, { text: async () => body });
  };
}

export class ChromiumProfile {
  /** Running Chromium, which the test provides. */
  static chromium;
  #proxy;
  #tab;
  #page;
  #now;

  constructor(line, script, dataset) {
    Object.assign(this, { line, script, dataset });
  }

  /** The other faults leave events to a closing page, whose posts would race with the test's clock. */
  allows(fault) {
    return fault === "twice";
  }

  async setTime(time, firesTimers) {
    this.#now = time;
    await this.run(`window.setTime?.(${time}, ${firesTimers})`);
    await until("the page has its replies", async () => !(await this.run("window.openPosts")));
  }

  run(expression) {
    return this.#tab?.evaluate(expression);
  }

  async load(page, url, referrer, type) {
    this.#tab ??= await this.#openTab();
    this.#page = page;
    // To Chromium, opening the current address is a reload.
    if (type !== "reload" && this.#tab.url() === url.href) await this.blank();
    await (type === "reload" ? this.#tab.reload() : this.#tab.goto(url.href, { referer: referrer || undefined }));
  }

  route(page, url) {
    return this.run(`history.pushState(null, "", "${url}"); document.head.innerHTML = ${JSON.stringify(headHtml(page))}`);
  }

  /** Lets the tracker send its last post while the test can still wait for it. */
  async leave() {
    await this.run(`dispatchEvent(new Event("pagehide"))`);
    await this.setTime(this.#now, false);
  }

  blank() {
    return this.#tab.goto("about:blank");
  }

  async close() {
    await this.#tab?.context().close();
    this.#proxy?.close().closeAllConnections();
  }

  async #openTab() {
    this.#proxy = createServer((request, reply) => this.#serve(request, reply)).listen(0, "127.0.0.1");
    await once(this.#proxy, "listening");
    const context = await ChromiumProfile.chromium.newContext({ proxy: { server: `127.0.0.1:${this.#proxy.address().port}` } });
    return context.newPage();
  }

  async #serve(request, reply) {
    const { origin } = request.headers;
    const script = `http://stats.${this.dataset.site}/tidemark.js`;
    if (origin && request.url.endsWith("/v1/collect")) {
      const answer = await this.line.post(origin, await text(request));
      return reply.writeHead(answer.status, Object.fromEntries(answer.headers)).end(await answer.text());
    }
    if (request.url === script) return reply.writeHead(200, { "content-type": "text/javascript; charset=utf-8" }).end(this.script);
    const attributes = Object.entries(this.dataset).map(([name, value]) => `data-${name}="${value}"`);
    reply.writeHead(this.#page.status, { "content-type": "text/html; charset=utf-8", "cache-control": "no-store" });
    reply.end(`<!doctype html>${headHtml(this.#page)}<body><p>Some text.</p>
      <script>(${installTimers})(window, ${this.#now}); (${countPosts})(window)</script>
      <script async src="${script}" ${attributes.join(" ")}></script>`);
  }
}
