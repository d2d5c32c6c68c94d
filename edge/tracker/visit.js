// The visit on the device. Only an edge knows the rules for views, stories and campaigns (src/visits).
//
// The device keeps `known`, a text from an edge's reply, and as `steps` the views that no reply covers yet. Each post has both, so it can go to any edge.

import { cookieText, readCookie, writeCookie } from "./cookie.js";
import { load, randomId, save } from "./device.js";

const VISIT = "tidemark_visit";
const VISIT_PAUSE_MS = 30 * 60e3;
/** A loyal reader came on 5 of the last 14 days. The limit lies between 13 and 14 days, because clocks change. */
const LOYAL_DAYS = 5;
const LOYAL_WITHIN_MS = 13.9 * 24 * 60 * 60e3;
/** Characters of a visit as it is stored. A closing page must be able to send it, and servers limit the size of cookies. */
const MAX_VISIT = 12e3;
const MAX_COOKIE = 2800;

/** Returns a copy within a limit. It lacks the oldest markup, and then the steps after the first one. */
function shortened(whole, limit, encode) {
  const visit = JSON.parse(JSON.stringify(whole));
  for (const step of visit.steps) if (encode(visit).length > limit) step.markup = undefined;
  while (encode(visit).length > limit && visit.steps.length > 2) {
    visit.steps.splice(1, 1);
    visit.steps[1].session.gap = true;
  }
  return visit;
}

/** Changes the newest visit of all hosts. Returns true if the result is stored. */
function changeVisit(change) {
  let visit = Object.assign({ steps: [], days: [], at: 0 }, load(VISIT));
  const shared = readCookie();
  if (shared && shared.at > visit.at) visit = Object.assign(shared, { days: visit.days });
  // The time of the latest change orders copies and steps, so it must rise.
  visit.at = Math.max(Date.now(), visit.at + 1);
  change(visit);
  if (!visit.id || !save(VISIT, shortened(visit, MAX_VISIT, JSON.stringify))) return false;
  // The days stay on the device.
  writeCookie(visit.shared ? shortened(Object.assign({}, visit, { days: undefined }), MAX_COOKIE, cookieText) : undefined);
  return true;
}

/** Adds the session to an event: the device's events since its last long pause. */
export function addSession(event) {
  let fields;
  const isStored = changeVisit((visit) => {
    if (!visit.id || event.time - visit.last > VISIT_PAUSE_MS) {
      // The local midnights before the latest sessions, the newest first.
      const days = [...new Set([new Date().setHours(0, 0, 0, 0), ...visit.days])].slice(0, LOYAL_DAYS);
      // A stored visit may have a link, whose parameters could fill the cookie.
      Object.assign(visit, { url: undefined, id: randomId(), type: visit.id ? "returning" : "new", last: event.time, days });
      visit.loyalty = days[0] - days[LOYAL_DAYS - 1] < LOYAL_WITHIN_MS ? "loyal" : undefined;
    }
    // The edge tells the page's own `loyalty` from the tracker's by this field.
    fields = {
      session: { id: visit.id, ms: event.time - visit.last, loyalty: event.dimensions.loyalty ? undefined : visit.loyalty },
      dimensions: Object.assign({ visitor_type: visit.type, loyalty: visit.loyalty }, event.dimensions),
    };
    visit.last = event.time;
  });
  if (isStored) Object.assign(event, fields);
}

/** Returns what came before the events of a post, and keeps its views as steps. */
export function takeTrail(events, mayChangeHost) {
  let trail;
  changeVisit((visit) => {
    trail = { known: visit.known, steps: [...visit.steps], at: visit.at };
    for (const event of events) {
      if (event.kind === "view" && event.session) visit.steps.push(Object.assign({}, event, { values: undefined, properties: undefined, at: visit.at }));
    }
    // No edge has told yet if the site has other hosts, and the next page may be on one.
    if (mayChangeHost && !visit.known) visit.shared = true;
  });
  return trail;
}

/** Replaces the steps that a reply covers by its text. */
export function confirmTrail(trail, reply) {
  changeVisit((visit) => {
    const steps = visit.steps.filter((step) => step.at > trail.at);
    if (steps.length < visit.steps.length) Object.assign(visit, { known: reply.known, shared: reply.shared, steps });
  });
}

export function forgetVisit() {
  save(VISIT);
  writeCookie();
}
