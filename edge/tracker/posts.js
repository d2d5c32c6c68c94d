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
 * Returns a function that sends events. Called without a list, it drops the waiting posts.
 * If it `isStored`, the next page sends what this one could not. `retry` is called when a post is due.
 */
export function outbox(api, isStored, hasOtherHosts, retry) {
  const hasVisit = isStored;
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

  function keep(posts) {
    memory = posts.slice(-MAX_POSTS);
    if (isStored) isStored = save(POSTS, posts[0] ? memory : undefined);
  }

  /** Removes a post, or marks it to be sent again. */
  function settle(id, isDone) {
    keep(unanswered().filter((post) => post.id !== id || (!isDone && Object.assign(post, { sent: 0 }))));
  }

  /** Returns the unanswered views as the trail of other events, whose post may arrive before theirs. */
  function overtaken(events) {
    const steps = [];
    for (const post of memory) for (const event of post.events) if (event.kind === "view") steps.push(event);
    if (steps[0] && JSON.stringify(memory).length < MAX_POST_CHARACTERS && events.find((event) => event.kind !== "view")) return { steps };
  }

  function pack(all, isLeaving) {
    const events = all.map((event, at) => (at && event.markup && event.markup === all[at - 1].markup ? Object.assign({}, event, { markup: "same" }) : event));
    const half = events.length >> 1;
    if (half && JSON.stringify(events).length > MAX_POST_CHARACTERS) return [...pack(all.slice(0, half), isLeaving), ...pack(all.slice(half), isLeaving)];
    const trail = hasVisit ? takeTrail(all, isLeaving && hasOtherHosts) : overtaken(all);
    return events[0] ? [{ site, id: randomId(), sent: 0, events, trail, ask: askers[0] && true }] : [];
  }

  function noteReply(post, text) {
    try {
      const reply = JSON.parse(text);
      if (reply.known) confirmTrail(post.trail, reply);
      if (reply.visit) for (const ask of askers.splice(0)) setTimeout(() => ask(reply.visit));
    } catch (_) {}
  }

  function send(events, isLeaving) {
    if (!events) return keep([]);
    const posts = [...unanswered(), ...pack(events, isLeaving)];
    // A post that was sent a moment ago is in progress, perhaps from another tab. The edge recognises a retry by its id.
    const due = posts.filter((post) => Math.abs(Date.now() - post.sent) > RETRY_MS);
    for (const post of due) post.sent = Date.now();
    keep(posts);
    for (const post of due) deliver(post, isLeaving);
    if (due.length < posts.length) retryLater();
  }

  const deliver = async (post, isLeaving) => {
    const body = JSON.stringify(post);
    // Older browsers abort requests of a closing page.
    if (isLeaving && !("keepalive" in Request.prototype)) return settle(post.id, navigator.sendBeacon(api, body));
    // All requests that may outlive a page share 64 KiB, so a backlog goes without. A lone post must survive a click on a link.
    try {
      // Plain text needs no preflight request.
      const reply = await fetch(api, { method: "POST", body, keepalive: isLeaving || JSON.stringify(memory).length < MAX_POST_CHARACTERS, credentials: "omit" });
      // Chromium holds the share of a request until a reply with `no-store` is read.
      noteReply(post, await reply.text());
      // A post that is refused for good is not retried.
      if (reply.status === 429 || reply.status >= 500) throw reply;
      backoffMs = RETRY_MS;
      settle(post.id, true);
    } catch (reply) {
      // The browser limits the size of all requests of closing pages, but may still accept a beacon.
      settle(post.id, isLeaving && !reply.status && navigator.onLine && navigator.sendBeacon(api, body));
      retryLater(reply.status && reply.headers.get("retry-after"));
    }
  };

  function unanswered() {
    return isStored ? load(POSTS) || [] : memory;
  }

  return send;
}
