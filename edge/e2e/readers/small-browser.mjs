// As much of a browser as the tracker needs, so that thousands of pages take seconds. The walks in Chromium show that it gives the same results.

import { installTimers } from "./timers.mjs";
import { hash } from "./walk.mjs";

const compiled = new Map();

function runIn(window, code) {
  if (!compiled.has(code)) compiled.set(code, new Function("window", `with (window) { ${code}\n}`));
  return compiled.get(code)(window);
}

class Observer {
  observe() {}
}

function element(attributes, textContent = "") {
  return { name: "", ...attributes, textContent, getAttribute: (name) => attributes[name] ?? null, matches: () => false, closest: () => null };
}

function select({ meta, linked }, selector) {
  if (selector === "meta") return Object.entries(meta).map(([property, content]) => element({ property, content }));
  return linked && selector.includes("ld+json") ? [element({}, JSON.stringify(linked))] : [];
}

function eventTarget() {
  const listeners = [];
  return {
    addEventListener: (type, listener) => listeners.push({ type, listener }),
    dispatchEvent(event) {
      for (const { type, listener } of listeners) if (type === event.type) listener(event);
    },
  };
}

export class SmallBrowser {
  #stored = new Map();
  #cookies = new Map();
  #draws = 0;
  #window;
  #page;
  #now;

  constructor(line, script, dataset) {
    Object.assign(this, { line, script, dataset });
  }

  allows() {
    return true;
  }

  setTime(time, firesTimers) {
    this.#now = time;
    this.#window?.setTime(time, firesTimers);
  }

  run(expression) {
    return this.#window && runIn(this.#window, `return ${expression}`);
  }

  load(page, url, referrer, type) {
    const timing = { type, responseStatus: page.hidesStatus ? undefined : page.status, loadEventEnd: 200 };
    // A page that has closed gets no replies.
    const ifOpen = () => (this.#window === window ? undefined : new Promise(() => {}));
    const window = {
      ...eventTarget(),
      location: url,
      document: this.#document(url, referrer),
      localStorage: this.#storage(url.origin),
      sessionStorage: this.#storage(`tab ${url.origin}`),
      history: { pushState: (_state, _title, next) => (window.location = next) },
      navigator: { platform: "Linux", onLine: true, sendBeacon: () => false },
      performance: { getEntriesByType: () => [timing], getEntriesByName: () => [] },
      fetch: (_, { body }) => this.line.post(url.origin, body).finally(ifOpen),
      Math: Object.create(Math, { random: { value: () => hash(`${this.dataset.site} ${this.line.address} ${this.#draws++}`) / 2 ** 48 } }),
      MutationObserver: Observer,
      PerformanceObserver: Observer,
    };
    installTimers(window, this.#now);
    this.#window = window;
    this.#page = page;
    runIn(window, this.script);
  }

  route(page, url) {
    this.#window.history.pushState(null, "", url);
    this.#page = page;
  }

  leave() {
    this.#window?.dispatchEvent({ type: "pagehide" });
    this.blank();
  }

  blank() {
    this.#window = undefined;
  }

  close() {}

  #document({ hostname, href }, referrer) {
    const document = {
      ...eventTarget(),
      referrer,
      readyState: "complete",
      visibilityState: "visible",
      currentScript: { src: `http://stats.${this.dataset.site}/tidemark.js`, dataset: { ...this.dataset } },
      baseURI: href,
      documentElement: element({ lang: "" }),
      querySelector: (selector) => select(this.#page, selector)[0] ?? null,
      querySelectorAll: (selector) => select(this.#page, selector),
    };
    return Object.defineProperties(document, {
      title: { get: () => this.#page.title },
      cookie: { get: () => this.#readCookies(hostname), set: (text) => this.#setCookie(hostname, text) },
    });
  }

  #storage(origin) {
    return {
      getItem: (key) => this.#stored.get(`${origin} ${key}`) ?? null,
      setItem: (key, value) => this.#stored.set(`${origin} ${key}`, value),
      removeItem: (key) => this.#stored.delete(`${origin} ${key}`),
    };
  }

  #readCookies(host) {
    const isSent = ({ scope, ends }) => ends > this.#now && (scope.startsWith(".") ? `.${host}`.endsWith(scope) : host === scope);
    return [...this.#cookies.values()].filter(isSent).map(({ pair }) => pair).join("; ");
  }

  #setCookie(host, text) {
    const [pair, ...rest] = text.split(/; */);
    const { domain, "max-age": seconds = Infinity } = Object.fromEntries(rest.map((attribute) => attribute.toLowerCase().split("=")));
    const scope = domain ? `.${domain}` : host;
    if (pair.length <= 4_096) this.#cookies.set(`${scope} ${pair.split("=")[0]}`, { pair, scope, ends: this.#now + seconds * 1_000 });
  }
}
