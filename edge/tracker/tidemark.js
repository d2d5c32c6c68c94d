// Tidemark's tracker: sends views, engaged time, load times and clicked links of a page to an edge. docs/tracker.md describes its use.
//
// It runs in browsers of 2017. A build without npm joins the modules into one scope (build.rs), so they import names unchanged, on one line.

import { clickedHeadline, markFirst, renewChoices, saveChoices } from "./choices.js";
import { CONSENT, asksNotToBeTracked, isCounted } from "./consent.js";
import { load, save } from "./device.js";
import { isDriven, obeyDashboard } from "./editors.js";
import { all, exists } from "./elements.js";
import { collect, hasOwnTitle } from "./markup.js";
import { askers, outbox } from "./posts.js";
import { noteDepth, passedMarks, resetDepth, takeDepth } from "./reading.js";
import { nameSite, site, siteHash } from "./site.js";
import { addSession, forgetVisit } from "./visit.js";

const MAX_WAITING = 20;
/** Longest waits of a view for its load time, and for the title of a single-page app. */
const LOAD_WAIT_MS = 5e3;
const TITLE_WAIT_MS = 2.5e3;
/** Time for which a reader counts as active after any input. */
const ACTIVE_MS = 5e3;
const ENGAGED_EVERY_MS = 15e3;
/** Engaged time after which the click on a tested headline has led to reading. */
const READING_MS = 15e3;
/** Causes of a view after which the referrer stays, although no link was followed. */
const RELOAD_OR_BACK = ["reload", "back_forward", "traverse", "popstate"];

/** Listens on the window, which captures the events of the document too. */
function on(names, act) {
  // Browsers make listeners for touches on the window passive by themselves.
  for (const name of names.split(" ")) window.addEventListener(name, act, true);
}

const withoutParameters = (url) => url.split(/[?#]/)[0];

const isVisible = () => document.visibilityState === "visible";

/** @returns {any} */
const timing = () => performance.getEntriesByType("navigation")[0] || {};

/** Returns a function that tells the load time so far. It is not above 0 if the page was hidden first, because hidden pages paint late. */
function watchLoad() {
  let paint = 0;
  let hiddenAt = Infinity;
  const noteHidden = () => {
    if (!document.prerendering && !isVisible()) hiddenAt = Math.min(performance.now(), hiddenAt);
  };
  // A tag manager may load this script after a background tab has come to the front.
  if (!document.prerendering && !timing().activationStart && (!isVisible() || performance.getEntriesByName("hidden").length > 0)) hiddenAt = 0;
  on("visibilitychange", noteHidden);
  try {
    new PerformanceObserver((list) => {
      for (const entry of list.getEntries()) if (entry.startTime < hiddenAt) paint = entry.startTime;
    }).observe({ type: "largest-contentful-paint", buffered: true });
  } catch (_) {}
  return () => {
    const end = paint || timing().loadEventEnd;
    return end < hiddenAt ? Math.round(end - (timing().activationStart || 0)) : 0;
  };
}

function collectorUrl(script) {
  if (script.dataset.api) return `${script.dataset.api}/v1/collect`;
  // Served as s.js, the script posts to a path beside it that filter lists do not block.
  return new URL(new URL(script.src).pathname.includes("/s.js") ? "e" : "v1/collect", script.src).href;
}

/**
 * Starts the tracker, unless it runs already.
 * @param {{ src: string, nonce?: string, dataset: Record<string, string> }} script Its element.
 * @param {boolean} honorsDoNotTrack False to count browsers that ask not to be tracked.
 * @param {number[]} [sitesWithSubdomains] Hashes of the sites whose visits need a cookie before an edge has replied.
 */
export function run(script, honorsDoNotTrack, sitesWithSubdomains = []) {
  /** @type {any} */
  const before = window.tidemark || {};
  if (before.site) return;
  const settings = script.dataset;
  nameSite(settings.site);
  const isOff = obeyDashboard(script) || (honorsDoNotTrack && asksNotToBeTracked());
  window.tidemark = isOff ? () => {} : call;
  window.tidemark.site = site;
  if (isOff) return;

  const posts = outbox(collectorUrl(script), "storage" in settings, sitesWithSubdomains.includes(siteHash()), flush);
  const loadTime = watchLoad();

  /** Dimensions of all events. */
  const common = {};
  for (const key in settings) if (/^dim./.test(key)) common[key.slice(3).toLowerCase()] = settings[key];
  // iPads identify as Macs.
  if (/^Mac/.test(navigator.platform) && navigator.maxTouchPoints > 1) {
    common.device = "tablet";
    common.os = "iOS";
  }

  /** The reader's answer, if the page has told it and the device cannot keep it. */
  let consent;
  /** Events that are not in a post yet. */
  let waiting = [];
  let flushTimer;
  /** @type {any} */
  let page = {};
  /** Page that the browser has loaded. Later ones are those of a single-page app. */
  let firstPage;
  /** True if the site allows this one value on the device before the reader's answer. */
  let keepsLink = settings.consent === "link";
  /** Link that brought the reader, who has not agreed to be counted. */
  let landing = (keepsLink && document.referrer.split("/")[2] === location.host && load(CONSENT, "sessionStorage")) || undefined;
  let isLoaded;
  // Unsent engaged time, the time of its last measurement, and the end of the reader's current activity.
  let engaged = 0;
  let measuredAt = 0;
  let activeUntil = 0;
  let wasVisible;

  function isAnswer(kind) {
    return typeof kind === "object" && kind !== null;
  }

  function mayCount() {
    return isCounted("consent" in settings, consent);
  }

  /** The page's `tidemark("share", details)`, `tidemark({ consent: false })`, `tidemark({ reader: "subscriber" })` or `tidemark({ visit: callback })`. */
  function call(kind, details) {
    if (!isAnswer(kind)) return add(kind, details || {});
    noteReader(kind);
    if (!mayCount()) flush();
    else if (firstPage && !page.isSent && !waiting.includes(page.view)) viewAgain();
    // The text comes with the reply to any event.
    else if (page.isSent && kind.visit) add("engage", {});
  }

  function noteReader(answer) {
    if (answer.visit) askers.push(answer.visit);
    if ("reader" in answer) {
      common.reader = answer.reader;
      if (waiting.includes(page.view)) page.view.dimensions.reader = answer.reader;
    }
    if (answer.consent === undefined) return;
    const agrees = !!answer.consent;
    // The default needs nothing on the device.
    const isDefault = "consent" in settings ? !agrees : agrees;
    const isStored = save(CONSENT, isDefault ? undefined : agrees);
    consent = isStored ? undefined : agrees;
    if (agrees) return;
    forgetVisit();
    keepLanding();
    keepsLink = false;
  }

  /** The edge gives an event with a `click` its kind (src/post/click.rs). */
  function add(kind, details, click) {
    if (!mayCount()) return;
    const event = {
      kind,
      id: details.id,
      // A page may have its whole order under this name.
      order: typeof details.order === "boolean" ? details.order : undefined,
      url: details.url || page.url || location.href,
      canonical: details.url ? undefined : page.link,
      referrer: page.referrer,
      webdriver: isDriven() || undefined,
      time: Date.now(),
      markup: details.url ? undefined : page.markup,
      dimensions: Object.assign({}, !details.url && page.dimensions, common, details.dimensions),
      values: Object.assign({}, details.values),
      properties: details.properties,
      click,
    };
    // A page that reports an order while it loads is its confirmation. The edge knows the kinds of orders.
    if (event.id && event.order !== false && event.values.revenue_cents && waiting.includes(page.view)) page.view.paid = kind;
    if ("storage" in settings) addSession(event);
    waiting.push(event);
    if (waiting.length >= MAX_WAITING) flush();
    else flushTimer = flushTimer || setTimeout(flushWithTitle, isLoaded ? 1e3 : LOAD_WAIT_MS);
    return event;
  }

  function flushWithTitle() {
    const mayFollow = page.view && !hasOwnTitle(page.key) && Date.now() - page.view.time < TITLE_WAIT_MS;
    if (mayFollow) flushTimer = setTimeout(flushWithTitle, 200);
    else flush();
  }

  function describe() {
    Object.assign(page.markup, collect(page.key, settings, common.reader));
    // Safari tells no status, but WordPress marks its error page.
    const served = page.key === firstPage.key && (timing().responseStatus || (exists("body.error404") && 404));
    page.status = Number(settings.status) || page.status || served || undefined;
    page.hasTitle = hasOwnTitle(page.key);
  }

  function isError() {
    return page.status >= 400;
  }

  /** Returns the URL of the page: its canonical link, or its address. */
  function address() {
    const [link] = all("link[rel=canonical]");
    page.canonical = (link && link.href) || "";
    // Single-page apps often keep the canonical link of their first page, and that of an error page does not name the dead link.
    const isValid = page.canonical !== page.staleCanonical && page.canonical.split("/")[2] === location.host && !isError();
    // The edge decides which parameters name the page (src/story/address.rs).
    page.link = isValid && (page.query || page.canonical.includes("?")) ? page.canonical : undefined;
    return (isValid ? withoutParameters(page.canonical) : page.path) + page.query;
  }

  /** Sends the place of a link to another page of the site, and with data-links the target of any link. overlay.js numbers the links in the same way. */
  function clicked(event) {
    // Only the path has the links of web components. Older browsers lack it, and it ends with the window, which may have any property.
    const link = (event.target.closest && event.target.closest("a")) || event.composedPath().find((element) => element.origin && element.href && element.getAttribute);
    if (!link || event.button > 1 || isError()) return;
    // Parameters can hold tokens. A file that the page has made has only a name, and a link in a drawing only its attribute.
    if ("links" in settings) add("engage", {}, { url: link.host ? link.origin + link.pathname : withoutParameters(link.href.baseVal || ""), name: link.getAttribute("download") });
    const place = [...document.links].slice(0, 1e3).filter((other) => other.host === location.host).indexOf(link) + 1;
    if (place && link.href.split("#")[0] !== location.href.split("#")[0]) {
      add("link_click", { dimensions: { link_place: String(place) } });
    }
  }

  /** Counts a view if the address names another page. A page is its path, with data-hash its route after #, and the parameters in data-params. */
  function view(event, isAgain) {
    const route = "hash" in settings && /^#!?(\/.*)/.exec(location.hash);
    const path = location.origin + (route ? location.pathname.replace(/\/$/, "") + route[1] : location.pathname);
    // Some routers drop or add the last slash of a page that has loaded.
    const key = [path.replace(/\/$/, ""), (settings.params || "").split(",").map((name) => new URL(location.href).searchParams.get(name))].join();
    if (key === page.key && !isAgain) {
      // The router's form counts if the view is not sent yet.
      page.path = path;
      return;
    }
    addEngaged();
    resetDepth();
    const cause = firstPage ? event && (event.navigationType || ("hash" in settings ? "" : event.type)) : timing().type;
    page = {
      key,
      path,
      query: location.search,
      referrer: (isAgain && !page.isSent ? page.referrer : page.url) || document.referrer,
      staleCanonical: isAgain ? page.staleCanonical : page.canonical,
      dimensions: { previous_url: RELOAD_OR_BACK.includes(cause) ? "" : undefined, visit_headline: clickedHeadline() },
      engaged: 0,
      status: isAgain && page.status,
      markup: {},
    };
    firstPage = firstPage || page;
    describe();
    page.url = address();
    noteActivity();
    page.view = add("view", {});
    if (page.view) {
      page.view.status = page.status;
      page.view.landing = landing;
      landing = undefined;
    } else if (page === firstPage) landing = landing || { url: page.url, referrer: page.referrer };
    keepLanding(landing);
  }

  function flush() {
    clearTimeout(flushTimer);
    flushTimer = 0;
    // Single-page apps change their markup a moment after the address, and this script may run before the markup is loaded.
    if (waiting.includes(page.view)) {
      describe();
      const url = address();
      for (const event of waiting) if (event.url === page.url) Object.assign(event, { url, canonical: page.link });
      page.url = url;
      page.view.status = page.status;
      page.isSent = mayCount();
      // The next page of a single-page app has a status of its own.
      delete settings.status;
    }
    if (mayCount()) posts.send(waiting, !wasVisible);
    else {
      posts.clear();
      saveChoices([]);
    }
    waiting = [];
  }

  /** Adds the time since the last call, if the reader was active. */
  function measure() {
    if (wasVisible && measuredAt < activeUntil) engaged += Math.min(performance.now() - measuredAt, 2e3);
    measuredAt = performance.now();
    wasVisible = isVisible();
  }

  function addEngaged() {
    measure();
    if (engaged >= 1 && !isError()) {
      add("engage", { dimensions: passedMarks(), values: Object.assign({ engaged_ms: Math.round(engaged), load_ms: page.lateLoad }, takeDepth()) });
      noteReading();
    }
    engaged = 0;
    page.lateLoad = undefined;
  }

  /** Reports that the click on a tested headline has led to reading. */
  function noteReading() {
    page.engaged += engaged;
    renewChoices();
    const choice = page.engaged >= READING_MS && mayCount() && markFirst(page.dimensions.visit_headline, "headline_read");
    // At the time of its showing, a read is compared with the right share of the readers.
    if (choice) add("headline_read", {}).time = choice.headline_seen;
  }

  function noteActivity() {
    activeUntil = performance.now() + ACTIVE_MS;
  }

  function measureDepth(event) {
    // Until its view is sent, a page may be incomplete, or a single-page app may still show the previous one.
    if (page.isSent) noteDepth(common.reader, event);
  }

  /** Hands the link to the next page of the tab, or removes it. */
  function keepLanding(link) {
    if (keepsLink) save(CONSENT, link, "sessionStorage");
  }

  function viewAgain() {
    // Time before the consent would be an event without a visit.
    engaged = activeUntil = 0;
    view(undefined, true);
  }

  function onLoad() {
    // The browser completes its timings after this event, and the largest paint may come a moment later.
    setTimeout(() => {
      isLoaded = true;
      const loadMs = loadTime();
      if (loadMs > 0) {
        if (waiting.includes(firstPage.view)) firstPage.view.values.load_ms = loadMs;
        else firstPage.lateLoad = loadMs;
      }
      flush();
    }, 300);
  }

  function watchAddress() {
    if (window["navigation"]) return window["navigation"].addEventListener("currententrychange", view);
    for (const name of ["pushState", "replaceState"]) {
      const original = history[name];
      history[name] = (...args) => {
        original.apply(history, args);
        view();
      };
    }
    on("popstate hashchange", view);
  }

  /** Assigns each new title to its page, so that it cannot pass for that of the next one. */
  function watchTitle() {
    let title = document.title;
    new MutationObserver(() => {
      const key = page.key;
      if (title === document.title) return;
      title = document.title;
      if (!page.hasTitle) describe();
      // Some routers set the title of the next page before its address.
      else setTimeout(() => key === page.key && collect(key, settings, common.reader), TITLE_WAIT_MS);
    }).observe(document.head, { subtree: true, childList: true, characterData: true });
  }

  function watchReader() {
    on("pointerdown touchstart keydown pointermove scroll", noteActivity);
    // Media that plays with sound counts as activity.
    on("timeupdate", (event) => event.target.muted || noteActivity());
    on("click auxclick", clicked);
    on("scroll", measureDepth);
    setInterval(() => {
      measureDepth();
      measure();
      if (engaged > ENGAGED_EVERY_MS) addEngaged();
    }, 1e3);
    on("visibilitychange", () => {
      addEngaged();
      if (wasVisible) noteActivity();
      else flush();
    });
    on("pagehide", () => {
      addEngaged();
      wasVisible = false;
      flush();
    });
  }

  function start() {
    // A background tab is not a view until it is visible.
    if (firstPage || !isVisible()) return;
    view();
    watchAddress();
    watchTitle();
    watchReader();
    // A page from the back/forward cache is a new view, without a load time.
    on("pageshow", (event) => event.persisted && viewAgain());
    on("online", flush);
    if (document.readyState === "complete") onLoad();
    else on("load", onLoad);
    for (const early of before.q || []) if (!isAnswer(early[0])) call(...early);
  }

  // `q` has the calls from before this script has loaded. An answer among them holds for the first view.
  for (const early of before.q || []) if (isAnswer(early[0])) noteReader(early[0]);
  on("visibilitychange prerenderingchange", start);
  start();
}
