// Formats numbers and times.

import { siteFormat } from "../state/zone";

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const TENTH = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const PERCENT = new Intl.NumberFormat("en", { style: "percent", maximumFractionDigits: 0, signDisplay: "never" });
const SHARE = new Intl.NumberFormat("en", { style: "percent", maximumFractionDigits: 1 });
const ROUGH = new Intl.NumberFormat("en", {
  style: "percent",
  minimumSignificantDigits: 2,
  maximumSignificantDigits: 2,
});

/** Text for a missing number. */
export const NONE = "–";

/** Formats with all digits. */
export function exact(number: number | bigint | null | undefined): string {
  return number === null || number === undefined ? NONE : WHOLE.format(number);
}

/** Formats with one decimal below 10. */
export function fine(number: number | null | undefined): string {
  return number === null || number === undefined ? NONE : (number < 10 ? TENTH : WHOLE).format(number);
}

const PLURAL =
  /\b(view|visitor|visit|request|event|page|reason|share|click|reader|conversion|order|refund|row|line|mail)s\b/;

/**
 * Returns the words that follow a formatted number: "view" after "1". Names from the configuration have no known
 * singular.
 */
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

/** Formats every duration of the dashboard: "340 ms", "1.5 s", "46 s", "1 min 34 s", "2 h 5 min", "310 h". */
export function duration(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return NONE;
  if (ms > 0 && Math.round(ms) < 1_000) return `${WHOLE.format(ms)} ms`;
  if (ms < 10_000) return `${TENTH.format(ms / 1_000)} s`;
  const seconds = Math.round(ms / 1_000);
  if (seconds < 3_600) return sixtieths(seconds, "min", "s");
  return ms < 100 * HOUR_MS ? sixtieths(Math.round(ms / MINUTE_MS), "h", "min") : `${WHOLE.format(ms / HOUR_MS)} h`;
}

function sixtieths(count: number, large: string, small: string): string {
  if (count < 60) return `${count} ${small}`;
  return `${Math.floor(count / 60)} ${large}${count % 60 === 0 ? "" : ` ${count % 60} ${small}`}`;
}

/** Formats seconds as whole minutes: "45 min", "1 h 5 min". */
export function timeSpan(seconds: number): string {
  return sixtieths(Math.floor(seconds / 60), "h", "min");
}

/** Formats an age in seconds with its largest unit: "45 min ago", "5 h ago", "3 days ago". */
export function ago(seconds: number): string {
  const hours = Math.floor(seconds / 3_600);
  if (seconds < 60) return "just now";
  if (hours < 48) return `${timeSpan(hours * 3_600 || seconds)} ago`;
  const days = Math.floor(hours / 24);
  return days < 731 ? `${days} days ago` : `${Math.floor(days / 365.25)} years ago`;
}

export function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Makes a sentence of a message of the server. */
export function sentence(message: string): string {
  return capital(message).replace(/\.?$/, ".");
}

const UNITS = ["B", "kB", "MB", "GB", "TB", "PB"] as const;

/** Formats a number of bytes. */
export function bytes(count: number | null | undefined): string {
  if (count === null || count === undefined) return NONE;
  const power = Math.min(UNITS.length - 1, count < 1 ? 0 : Math.floor(Math.log10(count) / 3));
  return `${TENTH.format(count / 1_000 ** power)} ${UNITS[power]}`;
}

/**
 * Formats a change as a percentage, or as a factor if it is large. It has no sign, because an arrow stands before it.
 */
export function percent(ratio: number): string {
  if (ratio >= 10) return `× ${exact(Math.round(ratio + 1))}`;
  return PERCENT.format(ratio);
}

/** Formats a ratio as a percentage without a sign. */
export function share(ratio: number): string {
  return SHARE.format(ratio);
}

/** Formats a ratio in a column, whose numbers all have the same decimals. */
export function fixedShare(ratio: number | null | undefined, decimals = 1): string {
  return typeof ratio === "number" ? `${(100 * ratio).toFixed(decimals)}%` : NONE;
}

/** Formats a rate of rare events, whose third digit would be chance: "15%", "2.4%", "0.031%". */
export function roughShare(ratio: number | null): string {
  return ratio === null ? NONE : ratio === 0 ? "0%" : ROUGH.format(ratio);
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
