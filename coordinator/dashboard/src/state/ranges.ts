// Time ranges, each with its steps and the earlier period that it is compared with.

import { own } from "../data/own";
import { dateAfter, dateOf, inputOf, momentOf, siteFormat, startOfDay, stepStart, weekOf } from "./zone";

export type Granularity = "5m" | "1h" | "1d";

/** Current day of the site. Times are Unix seconds. */
export interface Today {
  /** Time at which the day was read. */
  now: number;
  date: string;
  start: number;
  /** True once a step of the day has ended, so that it can be compared. */
  hasSteps: boolean;
  /** False once an answer has shown that old days are stored without their hours. */
  hasOldHours: boolean;
}

export interface Range {
  /** Value in the address of the page. */
  name: string;
  /** Text of the button. */
  label: string;
  /** Text after "in". */
  words: string;
  /** Bounds in queries. */
  from: string;
  to: string;
  /** Start in Unix seconds; undefined if the range moves with the clock. */
  start: number | undefined;
  /** End in Unix seconds; undefined for now. */
  end: number | undefined;
  /** Length of a range that moves with the clock. */
  seconds: number;
  granularity: Granularity;
  /** Value of `versus` in queries. */
  versus: string;
  /** Name of the earlier period. */
  versusLabel: string;
  /** Part that is compared with the earlier period. Undefined if none has ended. */
  compared: { from: string; to: string } | undefined;
  /** True if each step can be compared, and not only the whole range. */
  comparesSteps: boolean;
  /** Earlier period, if the user has chosen it in place of the usual. */
  beside?: Range;
}

const MINUTE = 60;
const HOUR = 3_600;
const DAY = 24 * HOUR;
/** Age up to which every store has steps of five minutes by default. Older days that are stored as rows lack them. */
const FINE_DAYS = 9;
/** Rounded up to a step, this is always the end of the last step that has ended. */
const LAST_ENDED_STEP = "-5m";
/** Age from which a day contains a step that has ended. */
const FIRST_STEP = 6 * MINUTE;

export const STEP_SECONDS: Record<Granularity, number> = { "5m": 5 * MINUTE, "1h": HOUR, "1d": DAY };

export const PERIODS = {
  day: { days: 1, versus: "1d", versusLabel: "a day before" },
  week: { days: 7, versus: "week", versusLabel: "a week before" },
  month: { days: 28, versus: "month", versusLabel: "four weeks before" },
  year: { days: 364, versus: "year", versusLabel: "a year before" },
} as const;
type Period = Pick<Range, "versus" | "versusLabel"> & { days: number };

/** Ranges that move with the clock. */
const ROLLING: Record<string, { label: string; words: string; seconds: number }> = {
  "30m": { label: "30 min", words: "the last 30 minutes", seconds: HOUR / 2 },
  "1h": { label: "1 hour", words: "the last hour", seconds: HOUR },
  "6h": { label: "6 hours", words: "the last 6 hours", seconds: 6 * HOUR },
  "24h": { label: "24 hours", words: "the last 24 hours", seconds: DAY },
};

/** Ranges of whole days that include today, with their number of days. */
const DAYS: Record<string, { label: string; words: string; days: number }> = {
  "7d": { label: "7 days", words: "the last 7 days", days: 7 },
  "30d": { label: "30 days", words: "the last 30 days", days: 30 },
  "1y": { label: "1 year", words: "the last year", days: 365 },
  "2y": { label: "2 years", words: "the last two years", days: 730 },
};

/** All named ranges, in the order of the list. */
export const RANGE_NAMES = [
  "30m",
  "1h",
  "6h",
  "24h",
  "today",
  "yesterday",
  "week",
  "last-week",
  "7d",
  "month",
  "last-month",
  "30d",
  "1y",
  "2y",
] as const;
/** Ranges with a button on wide screens. */
export const COMMON_RANGES = ["24h", "today", "yesterday", "week", "30d"] as const;

const CHOSEN = /^(\d{4}-\d\d-\d\d)(T\d\d:\d\d)?\.\.(\d{4}-\d\d-\d\d)(T\d\d:\d\d)?$/;

/**
 * Returns true for the name of a range, or for two dates like `2026-12-01..2026-12-24`. Both may have a time:
 * `2026-12-01T18:00`.
 */
export function isRange(name: string): boolean {
  if ((RANGE_NAMES as readonly string[]).includes(name)) return true;
  const [, first, from, last, to] = CHOSEN.exec(name) ?? [];
  if (first === undefined || last === undefined || Number.isNaN(Date.parse(first) + Date.parse(last))) return false;
  return momentOf(first, timeOf(from)) < endOf(last, to);
}

/** Returns the reason why chosen dates cannot be counted, with the remedy. */
export function rangeProblem(name: string, now: number): string | undefined {
  const [, first, from] = CHOSEN.exec(name) ?? [];
  if (first !== undefined && first < "2000")
    return "The start is before the year 2000. Write the year with four digits.";
  if (!isRange(name)) return "The end is not after the start. Choose a later end.";
  if (first !== undefined && momentOf(first, timeOf(from)) > now)
    return "The start is in the future. Choose an earlier one.";
  return undefined;
}

/**
 * Returns the name of the range from one step of a chart to another, both included. A single step of five minutes is
 * widened to its hour, unless the chart shows no more than that.
 */
export function spanName(times: readonly number[], first: number, last: number, step: number): string {
  const [from = 0, to = 0] = [times[first], times[last]];
  if (step >= DAY) return `${dateOf(from)}..${dateOf(to)}`;
  const unit = first === last && times.length * step > HOUR + step ? Math.max(step, HOUR) : step;
  return `${inputOf(stepStart(from, unit))}..${inputOf(stepStart(to, unit) + unit)}`;
}

export function rangeOf(name: string, today: Today): Range {
  const rolling = ROLLING[name];
  if (rolling) {
    const from = name === "30m" ? "-30m" : `-${name}`;
    const compared = { from, to: LAST_ENDED_STEP };
    return {
      name,
      ...rolling,
      from,
      to: "now",
      start: undefined,
      end: undefined,
      granularity: fineSteps(rolling.seconds),
      ...periodOf(PERIODS.week),
      compared,
      comparesSteps: true,
    };
  }
  const days = DAYS[name];
  const { date, start } = today;
  if (days) return between({ name, ...days }, startOfDay(dateAfter(date, 1 - days.days)), undefined, today);
  if (name === "yesterday")
    return between({ name, label: "Yesterday", words: "yesterday" }, startOfDay(dateAfter(date, -1)), start, today);
  if (name === "week")
    return between({ name, label: "This week", words: "this week" }, startOfDay(weekOf(date)), undefined, today);
  if (name === "month")
    return between({ name, label: "This month", words: "this month" }, startOfDay(monthOf(date)), undefined, today);
  if (name === "last-week") return before({ name, label: "Last week", words: "last week" }, weekOf, today);
  if (name === "last-month") return before({ name, label: "Last month", words: "last month" }, monthOf, today);
  const [, first, from, last, to] = CHOSEN.exec(name) ?? [];
  if (first !== undefined && last !== undefined) return chosen(name, [first, from], [last, to], today);
  return between({ name: "today", label: "Today", words: "today" }, start, undefined, today);
}

/** Returns the week or month before the current one. `firstDay` returns the start of the one that has a date. */
function before(named: Named, firstDay: (date: string) => string, today: Today): Range {
  const end = firstDay(today.date);
  return between(named, startOfDay(firstDay(dateAfter(end, -1))), startOfDay(end), today);
}

/** Date, and an optional time like `T18:00`. */
type Moment = [date: string, time: string | undefined];

/** Returns the range between two chosen dates. Its ends are rounded outwards, and its label names what is counted. */
function chosen(name: string, [first, from]: Moment, [last, to]: Moment, today: Today): Range {
  const step = STEP_SECONDS["5m"];
  const start = stepStart(momentOf(first, timeOf(from)), step);
  const end = stepStart(endOf(last, to) - 1, step) + step;
  // Ranges in days have no times.
  const isInDays = isCoarse(start, end, today);
  const hasTime = !isInDays && (from ?? to) !== undefined;
  const year = first.slice(0, 4) === today.date.slice(0, 4) ? {} : ({ year: "numeric" } as const);
  const time = hasTime ? ({ hour: "2-digit", minute: "2-digit" } as const) : {};
  const format = siteFormat({ day: "numeric", month: "short", ...year, ...time });
  const [opened, closed] = isInDays ? [startOfDay(first), startOfDay(dateAfter(dateOf(end - 1), 1))] : [start, end];
  const dates = format.formatRange(start * 1_000, (hasTime ? end : end - 1) * 1_000);
  const label = opened === start && closed === end ? dates : `${dates}, whole days`;
  return between({ name, label, words: label }, opened, closed > today.now ? undefined : closed, today, closed);
}

/** Returns true if a range is shown in days, because it is long or old. */
function isCoarse(start: number, end: number, today: Today): boolean {
  return end - start > 14 * DAY || start < oldestFine(today);
}

/** Over more than six hours, steps of five minutes would mostly show chance. */
export function fineSteps(seconds: number): Granularity {
  return seconds > 6 * HOUR ? "1h" : "5m";
}

function oldestFine(today: Today): number {
  return today.hasOldHours ? 0 : startOfDay(dateAfter(today.date, 1 - FINE_DAYS));
}

type Named = Pick<Range, "name" | "label" | "words">;

function between(
  { name, label, words }: Named,
  start: number,
  end: number | undefined,
  today: Today,
  chosenEnd = Number.POSITIVE_INFINITY,
): Range {
  const latest = end ?? Math.min(chosenEnd, startOfDay(dateAfter(today.date, 1)));
  const granularity = isCoarse(start, latest, today) ? "1d" : fineSteps(latest - start);
  const period = earlierPeriod({ seconds: latest - start, granularity, end });
  const comparesSteps = granularity !== "1d" && start - period.days * DAY >= oldestFine(today);
  return {
    name,
    label,
    words,
    from: isoTime(start),
    to: end === undefined ? "now" : isoTime(end),
    start,
    end,
    seconds: latest - start,
    granularity,
    ...periodOf(period),
    compared: comparesSteps ? comparedSteps(start, end, today) : comparedDays(start, end, today),
    comparesSteps,
  };
}

type Extent = Pick<Range, "seconds" | "granularity" | "end">;

/** Returns the length of a range in whole days. A day on which the clocks are set back is still one. */
export function lengthInDays({ seconds }: Extent): number {
  return Math.max(1, Math.ceil((seconds - HOUR) / DAY));
}

/** Returns true if a range, moved back by some days, has no compared part in common with itself. */
export function isFarEnough(range: Extent, days: number): boolean {
  // The running day of a range in days is not compared.
  return days >= lengthInDays(range) - (range.granularity === "1d" && range.end === undefined ? 1 : 0);
}

/** Returns a period with the same weekdays, or else the days right before the range. */
function earlierPeriod(range: Extent): Period {
  const days = lengthInDays(range);
  const period = days <= 7 ? PERIODS.week : days <= 31 ? PERIODS.month : PERIODS.year;
  return isFarEnough(range, period.days) ? period : { days, versus: `${days}d`, versusLabel: `${days} days before` };
}

function comparedSteps(start: number, end: number | undefined, today: Today): Range["compared"] {
  if (end === undefined && start >= today.start && !today.hasSteps) return undefined;
  return { from: isoTime(start), to: end === undefined ? LAST_ENDED_STEP : isoTime(end) };
}

/** Returns the whole days of a range. Only those have an earlier number if five-minute rows are gone. */
function comparedDays(start: number, end: number | undefined, today: Today): Range["compared"] {
  const from = stepStart(start, DAY) === start ? start : startOfDay(dateAfter(dateOf(start), 1));
  const to = Math.min(today.start, stepStart(end ?? today.start, DAY));
  return from < to ? { from: isoTime(from), to: isoTime(to) } : undefined;
}

/**
 * Returns the dates of a range, like `2026-12-21 to 2026-12-23`. If it does not have whole days, they have a time, like
 * `2026-12-21 1005`.
 */
export function datesOf({ start, end, seconds }: Range, now: number): string {
  const isMidnight = (time: number) => stepStart(time, DAY) === time;
  const isDays = start !== undefined && isMidnight(start) && (end === undefined || isMidnight(end));
  const [from, last] = [start ?? now - seconds, (end ?? now) - (isDays ? 1 : 0)];
  const [first, to] = [from, last].map((time) =>
    isDays ? dateOf(time) : inputOf(time).replace("T", " ").replace(":", ""),
  );
  return first === to ? `${first}` : `${first} to ${to}`;
}

/**
 * Returns the name of the period of the same length before a range, or after it. Undefined after a range that ends now.
 */
export function neighbourOf(range: Range, way: "before" | "after", today: Today): string | undefined {
  const { name, start, end, seconds } = range;
  if (way === "after" && (end === undefined || end > today.now)) return undefined;
  if (start === undefined) {
    const last = stepStart(today.now - seconds, STEP_SECONDS["5m"]);
    return `${inputOf(last - seconds)}..${inputOf(last)}`;
  }
  // A chosen end may be later than now.
  const [, , , chosen, time] = CHOSEN.exec(name) ?? [];
  const until = chosen === undefined ? (end ?? startOfDay(dateAfter(today.date, 1))) : endOf(chosen, time);
  const isDays = [start, until].every((time) => stepStart(time, DAY) === time);
  if (!isDays) {
    const moved = way === "before" ? start - (until - start) : until;
    return `${inputOf(moved)}..${inputOf(moved + until - start)}`;
  }
  const [first, last] = [dateOf(start), dateOf(until - 1)];
  if (name === "month" || (first === monthOf(last) && monthOf(dateAfter(last, 1)) !== first)) {
    const month = monthOf(dateAfter(way === "before" ? first : last, way === "before" ? -1 : 1));
    return `${month}..${dateAfter(monthOf(dateAfter(month, 31)), -1)}`;
  }
  // A week that has only begun follows a whole one.
  const days = name === "week" ? 7 : Math.round((Date.parse(last) - Date.parse(first)) / (DAY * 1_000)) + 1;
  const from = way === "before" ? dateAfter(first, -days) : dateAfter(last, 1);
  if (days === 1 && from === today.date) return "today";
  if (days === 1 && from === dateAfter(today.date, -1)) return "yesterday";
  return `${from}..${dateAfter(from, days - 1)}`;
}

/**
 * Returns the name of a range with fixed times. A range until now ends with the running step: five minutes, or a day if
 * it is shown in days.
 */
export function fixedRange(name: string, today: Today): string {
  const { start, end, seconds, granularity } = rangeOf(name, today);
  if (end !== undefined && CHOSEN.test(name)) return name;
  const step = STEP_SECONDS["5m"];
  const from = start ?? stepStart(today.now - seconds, step);
  if (end !== undefined || granularity === "1d")
    return `${dateOf(from)}..${end === undefined ? today.date : dateOf(end - 1)}`;
  return `${inputOf(from)}..${inputOf(stepStart(today.now, step) + step)}`;
}

/** Returns the range beside a chosen period. Without one that ends before it, the range stays as it is. */
export function withVersus(range: Range, versus: string, today: Today): Range {
  const start = range.start ?? stepStart(today.now - range.seconds, STEP_SECONDS["5m"]);
  const period = own(PERIODS, versus);
  const days = period?.days ?? (Date.parse(dateOf(start)) - Date.parse(versus)) / (DAY * 1_000);
  if (!isFarEnough(range, days)) return range;
  const whole = shifted(start, start + range.seconds, days, today);
  const step = STEP_SECONDS["5m"];
  const isRunning = range.end === undefined && start <= today.now;
  const beside = isRunning ? shifted(start, stepStart(today.now, step) + step, days, today) : whole;
  const hasHours = start - days * DAY >= oldestFine(today);
  return {
    ...range,
    beside,
    versus: `${days}d`,
    versusLabel: period?.versusLabel ?? whole.label,
    compared:
      hasHours && days >= lengthInDays(range)
        ? { from: range.from, to: range.to }
        : comparedDays(start, range.end, today),
    comparesSteps: hasHours && range.granularity !== "1d",
  };
}

/** Returns the same local times some days earlier. */
function shifted(start: number, end: number, days: number, today: Today): Range {
  const isDays = [start, end].every((time) => stepStart(time, DAY) === time);
  const moments = isDays ? [dateOf(start), dateOf(end - 1)] : [inputOf(start), inputOf(end)];
  return rangeOf(moments.map((text) => dateAfter(text.slice(0, 10), -days) + text.slice(10)).join(".."), today);
}

/** Returns the range as the end of a sentence: "today", "in the last hour". */
export function during({ name, words }: Range): string {
  if (CHOSEN.test(name)) return "in this time range";
  return words.startsWith("the") ? `in ${words}` : words;
}

/** Returns the first day of the month of a date. */
function monthOf(date: string): string {
  return `${date.slice(0, 7)}-01`;
}

const periodOf = ({ versus, versusLabel }: Period) => ({ versus, versusLabel });

/** Returns the first and the last step of a range, as Unix seconds. */
export function stepsOf(range: Range, nowSeconds: number, step: number): { first: number; last: number } {
  const first = stepStart(range.start ?? nowSeconds - range.seconds, step);
  const last = stepStart(range.end === undefined ? nowSeconds : range.end - 1, step);
  return { first, last: Math.max(first, last) };
}

export function todayOf(now: number): Today {
  const date = dateOf(now);
  const start = startOfDay(date);
  return { now, date, start, hasSteps: now - start > FIRST_STEP, hasOldHours: true };
}

/** Converts `T18:00` to `18:00`. */
function timeOf(time: string | undefined): string | undefined {
  return time?.slice(1);
}

/** Returns the end of a day, or the time of it. */
function endOf(date: string, time: string | undefined): number {
  return time === undefined ? startOfDay(dateAfter(date, 1)) : momentOf(date, timeOf(time));
}

export function isoTime(seconds: number): string {
  return new Date(seconds * 1_000).toISOString();
}
