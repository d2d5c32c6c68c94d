// Values that the tracker keeps on the device. Browsers may refuse any access to their storage.

const VISIT = "tidemark_visit";
const VISIT_PAUSE_MS = 30 * 60e3;
/** A loyal reader came on 5 of the last 14 days. The limit lies between 13 and 14 days, because clocks change. */
const LOYAL_DAYS = 5;
const LOYAL_WITHIN_MS = 12e8;

/** Returns a stored value; null if there is none, and undefined if the storage is unusable. */
export function load(key) {
  try {
    return JSON.parse(localStorage.getItem(key));
  } catch (_) {}
}

/** Stores a value, or removes it if it is undefined. Returns true on success. */
export function save(key, value) {
  try {
    if (value === undefined) localStorage.removeItem(key);
    else localStorage.setItem(key, JSON.stringify(value));
    return true;
  } catch (_) {}
}

export function randomId() {
  return Date.now() + Math.random().toString(36).slice(2);
}

/** Returns a new visit. Its `days` are the local midnights before the latest visits, the newest first. */
function nextVisit(before, now) {
  const days = [...new Set([new Date().setHours(0, 0, 0, 0), ...((before && before.days) || [])])].slice(0, LOYAL_DAYS);
  return { id: randomId(), views: 0, type: before ? "returning" : "new", last: now, story: "", days, loyalty: days[0] - days[LOYAL_DAYS - 1] < LOYAL_WITHIN_MS ? "loyal" : undefined };
}

/** Adds the visit to an event, so that an edge need not have seen the events before it. */
export function addVisit(event, url) {
  const now = event.time;
  const isView = event.kind === "view";
  let visit = load(VISIT);
  if (!visit || now - visit.last > VISIT_PAUSE_MS) visit = nextVisit(visit, now);
  if (isView && !visit.views++) Object.assign(visit, { url, referrer: event.referrer });
  // The days stay on the device.
  const told = Object.assign({}, visit, { ms: now - visit.last, days: undefined });
  // The edge tells the page's own `loyalty` from the tracker's by this field.
  if (event.dimensions.loyalty) told.loyalty = undefined;
  visit.last = now;
  if (isView) visit.page = url;
  if (!save(VISIT, visit)) return;
  event.visit = told;
  event.dimensions = Object.assign({ visitor_type: visit.type, loyalty: visit.loyalty }, event.dimensions);
}

/** Replaces the stored visit by the result of `change`. */
export function changeVisit(change) {
  const visit = load(VISIT);
  if (visit) save(VISIT, change(visit));
}
