// The tracker as a module: turns options into the attributes of its script element.
//
// Importing this file has no effect, so that servers can render pages that use it.

import { run } from "./tracker.js";

const MAX_WAITING_CALLS = 100;
const FACTS = /** @type {const} */ (["title", "author", "section", "tags", "published", "words", "status"]);

/**
 * The tracker keeps this object, and reads the facts from it for each view.
 * @type {Record<string, string>}
 */
const dataset = {};
let isStarted = false;

/** @returns {Window & { tidemark?: ((...call: unknown[]) => void) & { q?: unknown[][] } } | undefined} */
function browser() {
  return typeof document === "undefined" ? undefined : window;
}

/** @type {typeof import("./types.js").init} */
export function init(options) {
  if (!browser() || isStarted) return;
  if (typeof options?.edge !== "string" || !/^(https?:\/)?\//.test(options.edge)) {
    throw new TypeError('tidemark: set "edge" to an address like https://edge.example.com, or to a path like /r');
  }
  // The tracker finds its other addresses beside its own. Under this name it posts to a path that filter lists do not block.
  const src = new URL(`${options.edge.replace(/\/+$/, "")}/s.js`, location.href).href;
  if (options.site) dataset.site = options.site;
  if (options.dashboard) dataset.dashboard = options.dashboard;
  if (options.params) dataset.params = options.params.join(",");
  if (options.hash) dataset.hash = "";
  if (options.links) dataset.links = "";
  if (options.consent) dataset.consent = options.consent === "link" ? "link" : "";
  if (options.storage) dataset.storage = "";
  for (const [name, text] of Object.entries(options.dimensions ?? {})) dataset[`dim${name}`] = text;
  setFacts(options);
  isStarted = true;
  run({ src, nonce: options.nonce ?? "", dataset }, options.doNotTrack !== "ignore");
}

/** @type {typeof import("./types.js").describe} */
export function describe(page) {
  if (!browser()) return;
  for (const name of FACTS) delete dataset[name];
  setFacts(page);
}

/** @type {typeof import("./types.js").track} */
export function track(kind, details) {
  callTracker(kind, details);
}

/** @type {typeof import("./types.js").consent} */
export function consent(agrees) {
  callTracker({ consent: agrees });
}

/** @type {typeof import("./types.js").reader} */
export function reader(type) {
  callTracker({ reader: type });
}

/** @type {typeof import("./types.js").visit} */
export function visit(callback) {
  callTracker({ visit: callback });
}

/** @type {(first: unknown, details?: unknown) => void} */
function callTracker(first, details) {
  const page = browser();
  if (!page) return;
  if (!page.tidemark) {
    /** @type {unknown[][]} */
    const q = [];
    page.tidemark = Object.assign((/** @type {unknown[]} */ ...call) => (q.length < MAX_WAITING_CALLS || typeof call[0] === "object") && q.push(call), { q });
  }
  page.tidemark(first, details);
}

/** @param {import("./types.js").Page} page */
function setFacts(page) {
  for (const name of FACTS) {
    const fact = page[name];
    // An invalid date has no JSON.
    const text = fact instanceof Date ? fact.toJSON() : fact;
    if (text !== null && text !== undefined) dataset[name] = [text].flat().join("\x1f");
  }
}
