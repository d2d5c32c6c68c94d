// Walks: the steps of one reader in a month, as a function of a seed.
//
// A step has a time `at`, an action `act` (a method of `Reader`), and perhaps a `fault` of its posts (line.mjs). The model reads only the `link` that
// brought the reader, the page that is `seen` with consent, the `sale`, and a `gift`, which a coordinator gets as well.

import { createHash } from "node:crypto";
import { sitePages } from "./pages.mjs";

const SECOND = 1_000;
export const MINUTE = 60 * SECOND;
export const DAY = 24 * 60 * MINUTE;
export const START = Date.parse("2026-03-01T23:50:00Z");
/** Times after which readers come. Most are just before midnight, and the last one is over 30 days after the first two. */
export const EVENINGS = [0, DAY / 4, 29 * DAY, 31 * DAY].map((offset) => START + offset);
/** Restarts of the edge `restarted`, before and after midnight. No step has these times. */
export const RESTARTS = EVENINGS.flatMap((evening) => [5, 9, 12].map((minutes) => evening + minutes * MINUTE - 1));

const campaign = (source, name, referrer) => ({ referrer, query: `?utm_source=${source}&utm_campaign=${name}`, link: { source, campaign: name } });
const ARRIVALS = [
  { referrer: "", link: {} },
  { referrer: "http://www.google.com/", link: { source: "Google" } },
  { referrer: "http://l.facebook.com/", link: { source: "Facebook" } },
  { referrer: "http://blog.example/", link: { source: "blog.example" } },
  campaign("letter", "welcome", ""),
  campaign("partner", "spring", "http://blog.example/"),
];
const PROVIDERS = ["http://checkout.stripe.com/", "http://www.paypal.com/", "http://secure.bank.example/"];
const FAULTS = ["late", "twice", "unanswered", "offline", "hurried"];

/** Returns 48 bits that stand in for random ones. */
export function hash(text) {
  return createHash("sha256").update(text).digest().readUIntBE(0, 6);
}

export class Walk {
  steps = [];
  #draws = 0;
  #agreedOn = new Set();
  #pages;
  #page;
  #at;

  constructor(seed) {
    this.seed = seed;
    this.#pages = sitePages(seed);
    // The first seed has all of these, because it also runs in Chromium.
    this.asksConsent = seed % 3 === 1;
    this.keepsLink = seed % 6 === 1;
    this.checkout = seed % 2 === 1 ? "checkout." : "";
    for (const evening of [this.#pick(EVENINGS.slice(0, 2)), this.#pick(EVENINGS.slice(2))]) {
      this.#at = evening + this.#below(10) * MINUTE;
      this.#arrive();
      for (let left = this.#below(5); left > 0; left--) this.#browse();
      this.#buy();
    }
  }

  #below(limit) {
    return hash(`${this.seed} ${this.#draws++}`) % limit;
  }

  #oneIn(count) {
    return this.#below(count) === 0;
  }

  #pick(choices) {
    return choices[this.#below(choices.length)];
  }

  #add(act, fields) {
    const step = { at: this.#at, act, fault: this.#oneIn(3) ? this.#pick(FAULTS) : undefined, ...fields };
    this.steps.push(step);
    this.#at += SECOND * (step.isShort || ["late", "hurried"].includes(step.fault) ? 5 : this.#pick([5, 20, 60, 120]));
  }

  #isCounted() {
    return !this.asksConsent || this.#agreedOn.has(this.#page.subdomain);
  }

  #show(act, page, fields) {
    this.#page = page;
    this.#add(act, { page, seen: this.#isCounted() ? page : undefined, ...fields });
  }

  #agree(fields) {
    if (this.#isCounted()) return;
    this.#agreedOn.add(this.#page.subdomain);
    this.#add("agree", { seen: this.#page, ...fields });
  }

  #otherPage() {
    return this.#pick(this.#pages.content.filter((page) => page !== this.#page));
  }

  #arrive() {
    const arrival = this.#pick(ARRIVALS);
    this.#show("open", this.#oneIn(4) ? this.#pick(this.#pages.errors) : this.#otherPage(), arrival);
    // Unless the site lets the tab keep the link, the next document knows only the tags in its referrer.
    if (!this.#isCounted() && this.keepsLink) for (let left = this.#below(2); left >= 0; left--) this.#show("click", this.#otherPage());
    if (!this.#isCounted() && this.#oneIn(2)) this.#show(arrival.query ? this.#pick(["click", "route"]) : "route", this.#otherPage());
    this.#agree();
    if (this.#page.isError) this.#show("click", this.#otherPage());
  }

  #browse() {
    const action = this.#pick(["click", "click", "route", "reload", "dead link", "return", "return", "sign up", "sign up and sleep", "overtake", "pause"]);
    switch (action) {
      case "reload":
        return this.#show("reload", this.#page);
      case "dead link":
        return this.#show("click", this.#pick(this.#pages.errors));
      case "return":
        return this.#arrive();
      case "sign up":
        return this.#add("signUp", { sale: this.#newSale() });
      case "sign up and sleep":
        this.#add("signUp", { sale: this.#newSale(), fault: "offline" });
        this.#at += 45 * MINUTE;
        return this.#show("click", this.#otherPage());
      case "overtake":
        this.#show("click", this.#pages.newStory(`news${this.steps.length}`), { fault: "late" });
        this.#show("click", this.#otherPage(), { fault: undefined, overtakes: true, isShort: true });
        return this.#add("signUp", { sale: this.#newSale(), fault: undefined });
      case "pause":
        // Timers fire only at steps, so a retry may come after the pause, as from a laptop that has slept.
        this.#add("wait", { fault: undefined });
        this.#at += this.#pick([25, 35]) * MINUTE;
        return this.#show("click", this.#otherPage());
      default:
        return this.#show(action, this.#otherPage());
    }
  }

  #newSale() {
    return { id: `${this.seed}-${this.steps.length}`, cents: 100 + this.#below(9_900) };
  }

  #buy() {
    const sale = this.#newSale();
    const sender = this.#pick(["browser", "browser", "address", "text", "both", "server first", "slow bank"]);
    const clean = { fault: undefined };
    // An address tells an edge nothing unless the checkout has reached it.
    const atCheckout = sender === "address" ? clean : {};
    this.#show("click", { ...this.#pages.pay, subdomain: this.checkout }, atCheckout);
    this.#agree(atCheckout);
    const hasText = sender === "text" || sender === "both";
    if (hasText) this.#add("askForText", { sale, ...clean });
    const provider = sender === "slow bank" ? PROVIDERS.at(-1) : this.#pick([undefined, ...PROVIDERS]);
    if (provider) this.#add("leave", clean);
    if (sender === "address") this.#add("postByAddress", { sale, ...clean });
    const thanks = { ...this.#pages.thanks, subdomain: this.#pick(["", this.checkout]) };
    if (sender === "slow bank") {
      this.#at += 35 * MINUTE;
      this.#show("confirm", thanks, { referrer: provider, sale });
    } else if (sender === "server first") {
      // An edge that stops waits no longer.
      if (RESTARTS.some((time) => time > this.#at && time < this.#at + 10 * SECOND)) this.#at += 10 * SECOND;
      this.#add("postWithoutBuyer", { order: sale, isShort: true, ...clean });
      this.#show(provider ? "open" : "click", thanks, { referrer: provider, isShort: true, ...clean });
      this.#add("buy", { sale, isAwaited: true, ...clean });
    } else this.#show(provider ? "open" : "click", thanks, { referrer: provider });
    if (sender === "browser" || sender === "both") {
      this.#add("buy", { sale });
      if (this.#oneIn(3)) {
        this.#show("reload", thanks);
        this.#add("buy", { sale });
      }
    }
    if (this.#oneIn(3)) this.#giveTwice(sale.id);
    this.#add("leave", clean);
    this.#at += this.#pick([0, 45]) * MINUTE;
    if (hasText) this.#add("postByText", { order: sale, ...clean });
  }

  #giveTwice(gift) {
    const acts = this.#pick([["give", "postGift"], ["postGift", "give"], ["giveInGerman", "giveInGerman"]]);
    // The German kind is an own event, which counts once a day. So both copies keep clear of midnight.
    if (acts.includes("giveInGerman") && (this.#at + 3 * MINUTE) % DAY < 4 * MINUTE) this.#at += 4 * MINUTE;
    for (const act of acts) this.#add(act, { gift });
  }

  toString() {
    const lines = this.steps.map(({ at, act, page, query = "", referrer, sale, fault }) =>
      [new Date(at).toISOString(), act, page && page.subdomain + page.path + query, referrer, sale?.id, fault && `(${fault})`].filter(Boolean).join(" "),
    );
    return lines.join("\n");
  }
}
