// Delivery of events: packs them into posts, and repeats a post until an edge answers.

import { load, randomId, save } from "./device.js";
import { site } from "./site.js";
import { confirmTrail, takeTrail } from "./visit.js";

const POSTS = "tidemark";
const MAX_POSTS = 50;
/** A closing page can send 64 KiB, and a character has up to three bytes. */
const MAX_POST_CHARACTERS = 20e3;
const RETRY_MS = 10e3;
const MAX_RETRY_MS = 300e3;

/** Callbacks of the page that wait for the text of the visit. */
export const askers = [];

/**
 * Returns the content type of posts. Plain text needs no preflight request. The page's own origin needs none anyway, and the firewall of a
 * site may refuse plain text.
 * @param {string} api
 */
function contentType(api) {
  return new URL(api, document.baseURI).origin === location.origin ? "application/json" : "text/plain;charset=UTF-8";
}

/**
 * Returns true if the browser takes over the post.
 * @param {string} api
 * @param {string} body
 */
function sendBeacon(api, body) {
  try {
    return navigator.sendBeacon(api, new Blob([body], { type: contentType(api) }));
  } catch (_) {
    // Older versions of Chrome refuse a beacon of JSON.
    return navigator.sendBeacon(api, body);
  }
}

/** Returns the queue of posts. With storage, the next page sends what this one could not. `retry` is called when a post is due. */
export function outbox(api, hasStorage, hasSubdomains, retry) {
  /** False once the storage has failed. */
  let isStored = hasStorage;
  let memory = [];
  let backoffMs = RETRY_MS;
  let retryTimer;

  function retryLater(seconds) {
    clearTimeout(retryTimer);
    retryTimer = setTimeout(() => {
      // The pause grows with each round, and not with each of its posts.
      backoffMs *= 2;
      retry();
    }, Math.max(seconds * 1e3 || 0, Math.min(backoffMs, MAX_RETRY_MS)) * (1 + Math.random()));
  }

  function unanswered() {
    return isStored ? load(POSTS) || [] : memory;
  }

  function keep(posts) {
    memory = posts.slice(-MAX_POSTS);
    if (isStored) isStored = save(POSTS, posts.length > 0 ? memory : undefined);
  }

  /** Removes a post, or marks it to be sent again. */
  function settle(id, isDone) {
    const posts = unanswered();
    for (const post of posts) if (post.id === id) post.sent = 0;
    keep(isDone ? posts.filter((post) => post.id !== id) : posts);
  }

  /** Returns the unanswered views as the trail of other events, whose post may arrive before theirs. */
  function overtaken(events) {
    const steps = [];
    for (const post of memory) for (const event of post.events) if (event.kind === "view") steps.push(event);
    if (steps.length > 0 && JSON.stringify(memory).length < MAX_POST_CHARACTERS && events.some((event) => event.kind !== "view")) return { steps };
  }

  function pack(all, isLeaving) {
    const events = all.map((event, at) => (at && event.markup && event.markup === all[at - 1].markup ? Object.assign({}, event, { markup: "same" }) : event));
    const half = Math.floor(events.length / 2);
    if (half && JSON.stringify(events).length > MAX_POST_CHARACTERS) return [...pack(all.slice(0, half), isLeaving), ...pack(all.slice(half), isLeaving)];
    const trail = hasStorage ? takeTrail(all, isLeaving && hasSubdomains) : overtaken(all);
    return events.length > 0 ? [{ site, id: randomId(), sent: 0, events, trail, ask: askers.length > 0 ? true : undefined }] : [];
  }

  function noteReply(post, text) {
    try {
      const reply = JSON.parse(text);
      if (reply.known) confirmTrail(post.trail, reply);
      if (reply.visit) for (const ask of askers.splice(0)) setTimeout(() => ask(reply.visit));
    } catch (_) {}
  }

  function send(events, isLeaving) {
    const posts = [...unanswered(), ...pack(events, isLeaving)];
    // A post that was sent a moment ago is in progress, perhaps from another tab. The edge recognises a retry by its id.
    const due = posts.filter((post) => Math.abs(Date.now() - post.sent) > RETRY_MS);
    for (const post of due) post.sent = Date.now();
    keep(posts);
    for (const post of due) deliver(post, isLeaving);
    if (due.length < posts.length) retryLater();
  }

  async function deliver(post, isLeaving) {
    const body = JSON.stringify(post);
    // Older browsers abort requests of a closing page.
    if (isLeaving && !("keepalive" in Request.prototype)) return settle(post.id, sendBeacon(api, body));
    // All requests that may outlive a page share 64 KiB, so a backlog goes without. A lone post must survive a click on a link.
    const keepalive = isLeaving || JSON.stringify(memory).length < MAX_POST_CHARACTERS;
    let reply;
    try {
      reply = await fetch(api, { method: "POST", headers: { "content-type": contentType(api) }, body, keepalive, credentials: "omit" });
      // Chromium holds the share of a request until a reply with `no-store` is read.
      noteReply(post, await reply.text());
    } catch (_) {
      // The browser limits the size of all requests of closing pages, but may still accept a beacon.
      settle(post.id, isLeaving && navigator.onLine && sendBeacon(api, body));
      return retryLater();
    }
    // A post that is refused for good is not retried.
    const isDone = reply.status !== 429 && reply.status < 500;
    settle(post.id, isDone);
    if (isDone) backoffMs = RETRY_MS;
    else retryLater(reply.headers.get("retry-after"));
  }

  return { send, clear: () => keep([]) };
}
