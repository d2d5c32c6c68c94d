// Buyers in Chromium, and a shop's server code in this process. Subclasses imitate the platform in `respond`.

import { buffer } from "node:stream/consumers";
import { chromium } from "playwright-core";
import { EDGE, HOME, ProxiedWorld } from "../real/proxied-world.mjs";
import { AS_READER } from "../world.mjs";

export const DAY_MS = 86_400_000;

export class ShopWorld extends ProxiedWorld {
  buyers = 0;

  async startBrowser() {
    const proxy = { server: await this.startProxy() };
    this.browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: [AS_READER, "--no-sandbox", "--disable-gpu"], proxy });
  }

  async end() {
    await this.browser?.close();
    await super.end();
  }

  /** Opens a page for a new visitor. All have one address, so each gets another user agent. */
  async arrive(path, referer) {
    const userAgent = `Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.${++this.buyers}.0 Safari/537.36`;
    const page = await this.browser.newPage({ userAgent, ignoreHTTPSErrors: true });
    await page.goto(HOME + path, { referer });
    return page;
  }

  /** Loads code of the shop's server. It reaches the edge through the proxy that `duringOutage` stops. */
  importServer(code) {
    return import(`data:text/javascript,${encodeURIComponent(code.replaceAll(EDGE, `${this.origin}/stats`))}`);
  }

  async duringOutage(act) {
    this.refusedPosts = 0;
    try {
      return await act();
    } finally {
      this.refusedPosts = undefined;
    }
  }

  async serve(request, reply) {
    if (request.url.startsWith("/stats/")) return this.pass(request, reply);
    const { method, headers } = request;
    const body = method === "POST" ? await buffer(request) : undefined;
    const response = await this.respond(new Request(HOME + request.url, { method, headers, body }));
    reply.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.text());
  }
}

/** @param {string} content */
export function html(content) {
  return new Response(`<!doctype html><title>Shop</title>${content}`, { headers: { "content-type": "text/html; charset=utf-8" } });
}
