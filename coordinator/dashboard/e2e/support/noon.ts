// Time zone in which it is about noon, so that no day ends during a test.

const HOUR = 3_600_000;
const HOURS_BEHIND = new Date().getUTCHours() - 12;

export const NOON_ZONE = `Etc/GMT${HOURS_BEHIND < 0 ? "" : "+"}${HOURS_BEHIND}`;

/** Flags that put all sites into this zone. */
export const AT_NOON = ["--site-timezone", `*=${NOON_ZONE}`];

/** Returns a date of this zone, such as 2026-03-01. */
export function localDate(daysAgo = 0): string {
  return new Date(Date.now() - (24 * daysAgo + HOURS_BEHIND) * HOUR).toISOString().slice(0, 10);
}
