// Headline tests: gives the links to some stories other headlines. docs/headlines.md describes its use.
//
// It changes only texts, and none that the reader may have seen. The tracker sends its events.

import { leadsTo, loadChoices, markFirst, renewChoices, saveChoices } from "./choices.js";
import { asksNotToBeTracked, isCounted } from "./consent.js";
import { exists } from "./elements.js";
import { findHeadline, plainText, writeHeadline } from "./headline-text.js";

/** A single-page app never loads this script again, and would go on showing a headline that an editor has withdrawn. */
const TESTS_VALID_MS = 30 * 60e3;
/** A framework puts its own text back when it takes over the page. A translation does so for good, and then wins. */
const MAX_WRITES = 3;

const loadedAt = Date.now();
const hasOwnConsent = !!document.currentScript && document.currentScript.hasAttribute("data-consent");
/** Address at which each link was examined. Single-page apps reuse their elements. */
const examined = new WeakMap();
/** @type {Map<HTMLAnchorElement | HTMLAreaElement, { test: HeadlineTest, text: string, label: string, writes: number, written?: string }>} */
const tested = new Map();

/** @param {HeadlineTest} test */
const knownTexts = ({ title, headlines }) => [title, ...headlines.map(({ text }) => text)].filter(Boolean);

/** @param {HeadlineTest} test */
function draw({ headlines }) {
  let rest = Math.random() * headlines.reduce((sum, { share }) => sum + share, 0);
  for (const headline of headlines) {
    rest -= headline.share;
    if (rest < 0) return headline;
  }
}

function mayTakePart() {
  const needsConsent = hasOwnConsent || exists("script[data-site][data-consent],script[data-consent][src*='/tidemark.js'],script[data-consent][src*='/s.js']");
  return !(edgeSettings.honorsDoNotTrack && asksNotToBeTracked()) && isCounted(needsConsent);
}

/**
 * Returns the reader's headline; undefined if links keep their own, and are not counted.
 * @param {HeadlineTest} test
 * @param {boolean} hasSeenOwn
 */
function choose(test, hasSeenOwn) {
  const [first] = test.headlines;
  if (!first.label) return first;
  if (!mayTakePart()) return undefined;
  const choices = loadChoices();
  let choice = choices.find(({ number, url }) => number === test.number && url === test.url);
  if (!choice) {
    choice = { number: test.number, url: test.url, label: hasSeenOwn ? "" : draw(test).label };
    // Without storage, each page could show another headline.
    if (!saveChoices([choice, ...choices.filter(({ url }) => url !== test.url)])) return undefined;
  }
  return test.headlines.find(({ label }) => label === choice.label);
}

/**
 * @param {string} label
 * @param {"headline_seen" | "headline_click"} kind
 */
function report(label, kind) {
  if (!markFirst(label, kind)) return;
  // The tracker works off this queue when it has loaded.
  window.tidemark = window.tidemark || Object.assign((...call) => window.tidemark.q.push(/** @type {never[]} */ (call)), { q: [] });
  /** @type {Function} */ (window.tidemark)(kind, { dimensions: { visit_headline: label } });
}

function reportSeen(link) {
  if (tested.has(link)) report(tested.get(link).label, "headline_seen");
}

/** A teaser may have further links to its story, such as its picture. Those with a fragment lead to its comments. */
function reportClick(event) {
  const link = event.button < 2 && event.target.closest && event.target.closest("a[href]");
  if (!link || (link.hash && !tested.has(link))) return;
  reportSeen(link);
  const choice = loadChoices().find((each) => each.headline_seen && leadsTo(link, each.url));
  if (choice) report(choice.label, "headline_click");
}

/**
 * Returns false while the parser may still add to an element.
 * @param {Node} node
 */
function isParsed(node) {
  return document.readyState !== "loading" || !!node.nextSibling || (!!node.parentNode && isParsed(node.parentNode));
}

/** @param {Element} element */
function isOnOrAboveScreen(element) {
  return element.getClientRects().length > 0 && element.getBoundingClientRect().top < innerHeight;
}

/**
 * Adds the new links to their tests.
 * @param {IntersectionObserver} screen
 * @param {boolean} isPainted True if the reader may have seen these links.
 */
function examine(screen, isPainted) {
  const links = [...document.links].filter((link) => examined.get(link) !== link.href && link.host === location.host && isParsed(link));
  for (const link of links) {
    examined.set(link, link.href);
    tested.delete(link);
  }
  // A story keeps its own headline, by which all lists name it.
  for (const test of edgeSettings.tests.filter(({ url }) => links.length > 0 && !leadsTo(location, url))) {
    const own = links.filter((link) => leadsTo(link, test.url) && findHeadline(link, knownTexts(test)));
    const unseen = own.filter((link) => !isPainted || !isOnOrAboveScreen(link));
    const headline = own.length > 0 && choose(test, unseen.length < own.length);
    for (const link of headline ? unseen : []) {
      tested.set(link, { test, text: headline.text, label: headline.label, writes: 0 });
      screen.observe(link);
    }
  }
}

function writeAll() {
  for (const [link, entry] of tested) {
    if (!link.isConnected) {
      tested.delete(link);
      examined.delete(link);
    } else if (entry.text && entry.writes < MAX_WRITES && plainText(link) !== entry.written) {
      entry.writes++;
      const element = findHeadline(link, knownTexts(entry.test));
      if (element) writeHeadline(element, entry.text);
      entry.written = plainText(link);
    }
  }
}

function start() {
  const screen = new IntersectionObserver((entries) => {
    for (const { target, intersectionRatio } of entries) if (intersectionRatio >= 0.5) reportSeen(target);
  }, { threshold: 0.5 });
  function update(isPainted) {
    if (Date.now() - loadedAt > TESTS_VALID_MS) return;
    examine(screen, isPainted);
    writeAll();
  }
  update(!window.PerformancePaintTiming || performance.getEntriesByType("paint").length > 0);
  // The browser calls an observer before it paints the change.
  new MutationObserver(() => update(false)).observe(document, { childList: true, characterData: true, subtree: true, attributeFilter: ["href"] });
  document.addEventListener("readystatechange", () => update(false));
  for (const name of ["click", "auxclick"]) addEventListener(name, reportClick, true);
}

// This removes the choices of a visit that has ended.
saveChoices(loadChoices());
addEventListener("pagehide", renewChoices);
if (edgeSettings.tests.length > 0 && window.IntersectionObserver) start();
