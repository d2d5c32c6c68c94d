// Formats numbers and times.

import { siteFormat } from "../state/zone";

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const TENTH = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const PERCENT = new Intl.NumberFormat("en", { style: "percent", maximumFractionDigits: 0, signDisplay: "never" });
const SHARE = new Intl.NumberFormat("en", { style: "percent", maximumFractionDigits: 1 });

/** Text for a missing number. */
export const NONE = "–";

/** Formats with all digits. */
export function exact(number: number | null | undefined): string {
  return number === null || number === undefined ? NONE : WHOLE.format(number);
}

/** Formats with one decimal below 10. */
export function fine(number: number | null | undefined): string {
  return number === null || number === undefined ? NONE : (number < 10 ? TENTH : WHOLE).format(number);
}

const PLURAL = /\b(view|visitor|visit|request|event|page|reason|share|click)s\b/;

/** Returns the words that follow a formatted number: "view" after "1". Names from the configuration have no known singular. */
export function wordsAfter(shown: string, plural: string): string {
  return shown === "1" ? plural.replace(PLURAL, "$1") : plural;
}

/** Formats a count with its noun: "1 view", "2 views". */
export function counted(count: number, plural: string): string {
  return `${exact(count)} ${wordsAfter(exact(count), plural)}`;
}

/** Formats for axes: 12K. */
export function short(number: number): string {
  return SHORT.format(number);
}

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** Formats milliseconds in a suitable unit, up to days. */
export function duration(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return NONE;
  if (ms > 0 && ms < 1_000) return `${WHOLE.format(ms)} ms`;
  if (ms < 10_000) return `${TENTH.format(ms / 1_000)} s`;
  if (ms < 100_000) return `${WHOLE.format(ms / 1_000)} s`;
  if (ms < 100 * MINUTE_MS) return `${fine(ms / MINUTE_MS)} min`;
  return ms < 48 * HOUR_MS ? `${fine(ms / HOUR_MS)} h` : `${WHOLE.format(ms / (24 * HOUR_MS))} d`;
}

/** Formats the time of many readers together, which has no days: "2 d" would stand above "47 h". */
export function timeSpent(ms: number | null | undefined): string {
  return typeof ms === "number" && ms >= 48 * HOUR_MS ? `${WHOLE.format(ms / HOUR_MS)} h` : duration(ms);
}

/** Formats an age, given in seconds: "45 min", "1 h 5 min". */
export function timeSpan(seconds: number): string {
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  if (hours === 0) return `${minutes} min`;
  return minutes % 60 === 0 ? `${hours} h` : `${hours} h ${minutes % 60} min`;
}

const UNITS = ["B", "kB", "MB", "GB", "TB", "PB"] as const;

/** Formats a number of bytes. */
export function bytes(count: number | null | undefined): string {
  if (count === null || count === undefined) return NONE;
  const power = Math.min(UNITS.length - 1, count < 1 ? 0 : Math.floor(Math.log10(count) / 3));
  return `${TENTH.format(count / 1_000 ** power)} ${UNITS[power]}`;
}

/** Formats a change as a percentage, or as a factor if it is large. It has no sign, because an arrow stands before it. */
export function percent(ratio: number): string {
  if (ratio >= 10) return `× ${exact(Math.round(ratio + 1))}`;
  return PERCENT.format(ratio);
}

/** Formats a ratio as a percentage without a sign. */
export function share(ratio: number): string {
  return SHARE.format(ratio);
}

const TIME = { hour: "2-digit", minute: "2-digit" } as const;
const DAY = { weekday: "short", day: "numeric", month: "short" } as const;

/** Formats the time of day at the site. */
export function clock(seconds: number): string {
  return siteFormat(TIME).format(seconds * 1_000);
}

/** Formats a moment with its year. */
export function dateAndTime(seconds: number): string {
  return siteFormat({ day: "numeric", month: "short", year: "numeric", ...TIME }).format(seconds * 1_000);
}

/** Formats the start of a step. */
export function stepLabel(seconds: number, stepSeconds: number): string {
  return siteFormat(stepSeconds >= 86_400 ? { ...DAY, year: "numeric" } : { ...DAY, ...TIME }).format(seconds * 1_000);
}
