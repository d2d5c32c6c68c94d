// Time zone of the chosen site. All dates and times of the page are in it.

const DAY = 86_400;
const FIELDS = {
  year: "numeric",
  month: "numeric",
  day: "numeric",
  hour: "numeric",
  minute: "numeric",
  second: "numeric",
  hourCycle: "h23",
} as const;

/** First days of weeks, as the cluster names them, in the order of `Date.getUTCDay`. */
const WEEKDAYS = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];

let zone = "UTC";
let firstWeekday = 1;
/** Start of each day, which series of years need again and again. */
let midnights = new Map<string, number>();
let fields = formatIn("en-US", FIELDS);
let formats = new Map<string, Intl.DateTimeFormat>();

function formatIn(language: string, options: Intl.DateTimeFormatOptions): Intl.DateTimeFormat {
  return new Intl.DateTimeFormat(language, { ...options, timeZone: zone });
}

export function siteZone(): string {
  return zone;
}

/** Sets the zone by its IANA name, and the first day of weeks. An unknown name has no effect. */
export function setSiteZone(name: string, weekStart = ""): void {
  const weekday = WEEKDAYS.indexOf(weekStart);
  firstWeekday = weekday < 0 ? 1 : weekday;
  if (name === zone) return;
  const before = zone;
  zone = name;
  try {
    fields = formatIn("en-US", FIELDS);
    formats = new Map();
    midnights = new Map();
  } catch {
    zone = before;
  }
}

/** Returns the zone as in "New York time". */
export function zoneTitle(): string {
  const place = zone.split("/").at(-1)?.replaceAll("_", " ");
  return zone.includes("/") && !zone.startsWith("Etc/") ? `${place} time` : zone;
}

/** Returns a format for dates and times of the site. */
export function siteFormat(options: Intl.DateTimeFormatOptions): Intl.DateTimeFormat {
  const key = JSON.stringify(options);
  const format = formats.get(key) ?? formatIn("en-GB", options);
  formats.set(key, format);
  return format;
}

/** Returns the time on the site's clocks, as the Unix seconds at which clocks in UTC show it. */
export function wallClock(seconds: number): number {
  const parts = Object.fromEntries(
    fields.formatToParts(seconds * 1_000).map(({ type, value }) => [type, Number(value)]),
  );
  const { year = 0, month = 1, day = 1, hour = 0, minute = 0, second = 0 } = parts;
  return Date.UTC(year, month - 1, day, hour, minute, second) / 1_000;
}

/**
 * Returns the moment of a date and time of the site. A time that a change of the clocks skips is that of the change.
 */
export function momentOf(date: string, time = "00:00"): number {
  const wall = Date.parse(`${date}T${time}Z`) / 1_000;
  if (Number.isNaN(wall)) return wall;
  const offsets = [wall - DAY, wall + DAY].map((around) => wallClock(around) - around);
  const [before = 0] = offsets;
  const exact = offsets.find((offset) => wallClock(wall - offset) === wall);
  return wall - (exact ?? before);
}

/** Returns the date of a moment, like `2026-12-24`. */
export function dateOf(seconds: number): string {
  return new Date(wallClock(seconds) * 1_000).toISOString().slice(0, 10);
}

/** Returns date and time as the value of an input. */
export function inputOf(seconds: number): string {
  return new Date(wallClock(seconds) * 1_000).toISOString().slice(0, 16);
}

/** Formats a moment as answers do: `2026-12-21T00:00:00-05:00`, or with `Z` in UTC. */
export function timeText(seconds: number): string {
  const wall = wallClock(seconds);
  const local = new Date(wall * 1_000).toISOString().slice(0, 19);
  if (zone === "UTC") return `${local}Z`;
  const offset = new Date(Math.abs(wall - seconds) * 1_000).toISOString().slice(11, 16);
  return `${local}${wall < seconds ? "-" : "+"}${offset}`;
}

/** Returns the date some days later. */
export function dateAfter(date: string, days: number): string {
  return new Date(Date.parse(`${date}T00:00Z`) + days * DAY * 1_000).toISOString().slice(0, 10);
}

/** Returns the first day of the week of a date. */
export function weekOf(date: string): string {
  const weekday = new Date(`${date}T00:00Z`).getUTCDay();
  return dateAfter(date, -((weekday - firstWeekday + 7) % 7));
}

/** Returns the first moment of a day. */
export function startOfDay(date: string): number {
  const start = midnights.get(date) ?? momentOf(date);
  midnights.set(date, start);
  return start;
}

/** Returns the start of the time step that contains a moment. Steps of a day begin at midnight. */
export function stepStart(seconds: number, step: number): number {
  const whole = Math.floor(seconds);
  return step >= DAY ? startOfDay(dateOf(whole)) : whole - (wallClock(whole) % step);
}

/**
 * Returns the starts of `count` steps, the last of which starts at `last`. Days with a change of the clocks have other
 * lengths.
 */
export function stepsUntil(last: number, count: number, step: number): number[] {
  const date = step >= DAY ? dateOf(last) : "";
  return Array.from({ length: count }, (_, n) => {
    const before = count - 1 - n;
    return step >= DAY ? startOfDay(dateAfter(date, -before)) : last - before * step;
  });
}
