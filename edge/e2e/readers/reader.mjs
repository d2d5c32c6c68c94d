// A reader who takes the steps of a walk in a browser, and the shop's server, which posts some of the orders.

import assert from "node:assert/strict";
import { AGENT, Line } from "./line.mjs";

/** The tracker sends an event within this time. */
const SENDING_MS = 3_000;

const details = ({ id, cents }) => ({ values: { revenue_cents: cents }, dimensions: { sale: id, currency: "EUR" } });

export class Reader {
  /** Address and referrer of the open page. */
  #url;
  #referrer;
  #text;

  constructor(walk, { site, cluster, edges, hasStorage, Browser }) {
    Object.assign(this, { walk, site, cluster, hasStorage });
    this.line = new Line(edges, `10.${walk.seed >> 16}.${(walk.seed >> 8) & 255}.${walk.seed & 255}`);
    const dataset = { site, dimseed: `${walk.seed}`, ...(hasStorage && { storage: "" }), ...(walk.asksConsent && { consent: walk.keepsLink ? "link" : "" }) };
    this.browser = new Browser(this.line, edges[0].script, dataset);
  }

  async take(step) {
    const { line, browser } = this;
    const delayed = step.overtakes ? [] : line.delayed.splice(0);
    const leavesPage = ["open", "click", "reload", "leave"].includes(step.act);
    const wasHurried = line.fault === "hurried";
    line.fault = undefined;
    // A `hurried` reader goes on before the tracker's timers fire.
    await browser.setTime(step.at, !wasHurried);
    if (leavesPage) await browser.leave();
    await line.settle();
    line.fault = browser.allows(step.fault) ? step.fault : undefined;
    await this[step.act](step);
    if (line.fault !== "hurried") await browser.setTime(step.at + SENDING_MS, true);
    await line.settle(delayed);
    // The test's clock skips the seconds for which another edge holds the server's copy back.
    if (step.isAwaited && this.hasStorage) await this.cluster.untilCounted(this.site, step.sale.id);
    if (step.act !== "askForText") return;
    await browser.setTime(step.at + SENDING_MS, true);
    this.#text = await browser.run("window.visitText");
  }

  #address({ page, query = "" }) {
    return new URL(`http://${page.subdomain}${this.site}${page.path}${query}`);
  }

  open(step) {
    this.#url = this.#address(step);
    this.#referrer = step.referrer;
    return this.browser.load(step.page, this.#url, this.#referrer, "navigate");
  }

  click(step) {
    const { origin, href } = this.#url;
    return this.open({ ...step, referrer: origin === this.#address(step).origin ? href : `${origin}/` });
  }

  reload({ page }) {
    return this.browser.load(page, this.#url, this.#referrer, "reload");
  }

  /** Follows a link of a single-page app. */
  route(step) {
    this.#url = this.#address(step);
    return this.browser.route(step.page, this.#url);
  }

  leave() {
    return this.browser.blank();
  }

  wait() {}

  agree() {
    return this.browser.run("tidemark({ consent: true })");
  }

  signUp({ sale }) {
    return this.browser.run(`tidemark("signup", ${JSON.stringify(details(sale))})`);
  }

  buy({ sale }) {
    return this.browser.run(`tidemark("purchase", ${JSON.stringify({ id: sale.id, ...details(sale) })})`);
  }

  /** Opens a page that reports the order while it loads. */
  async confirm(step) {
    await this.open(step);
    await this.buy(step);
  }

  give({ gift }) {
    return this.browser.run(`tidemark("donate", { id: "${gift}" })`);
  }

  giveInGerman({ gift }) {
    return this.browser.run(`tidemark("Spende", { id: "${gift}" })`);
  }

  postGift({ gift, at }) {
    return this.cluster.post({ site: this.site, kind: "donate", url: "/gift", id: gift, time: at, dimensions: { seed: `${this.walk.seed}` } });
  }

  askForText() {
    return this.browser.run("tidemark({ visit: (text) => (window.visitText = text) })");
  }

  postByAddress({ sale }) {
    return this.#postOrder(this.line.lastEdge, sale, { address: this.line.address, userAgent: AGENT });
  }

  postWithoutBuyer({ order }) {
    return this.#postOrder(this.line.nextEdge(), order, {});
  }

  postByText({ order }) {
    assert.ok(this.#text, `the tracker gave no text for the order ${order.id} at ${this.site}`);
    return this.#postOrder(this.line.nextEdge(), order, { visit: this.#text });
  }

  #postOrder(edge, sale, buyer) {
    const event = { kind: "purchase", url: "/order", id: sale.id, ...details(sale), ...buyer };
    return edge.post(JSON.stringify({ site: this.site, events: [event] }), { "user-agent": "curl/8.5.0" });
  }
}
