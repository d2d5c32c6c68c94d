// Numbers of a time range of up to a week, beside those of the same times in earlier weeks.
//
// Owns: their queries, and the verdicts of figures.
// Does not own: the choice of the weeks (weeks.ts), the words (mark.tsx).

import { type Entry, number, seconds } from "../../answers/answer";
import { addedUp } from "../../answers/series";
import type { Query } from "../../live";
import { type Range, STEP_SECONDS, isoTime } from "../../state/ranges";
import { dateAfter, dateOf, inputOf, momentOf, stepStart, wallClock } from "../../state/zone";
import { type Ask, storedRows } from "../asking";
import { type MiddleHalf, type Standing, middleHalf, standingOf } from "./curves";
import { MIN_WEEKS, loadCountedWeeks, sinceFirstCount } from "./weeks";

const { "5m": BUCKET, "1h": HOUR, "1d": DAY } = STEP_SECONDS;
const WEEK = 7 * DAY;
/**
 * Smallest difference of a rate or a mean that gets a verdict. Their middle half is often narrower than their rounding.
 */
const NOTABLE = 0.05;

interface Selection {
  filters: NonNullable<Query["filters"]>;
  measures: string[];
  /** True if older days may lack the measures. The other numbers of these days still count. */
  isOptional?: boolean;
}

export interface PeriodSubject {
  site: string;
  /** Measure of the site's views. */
  count: string;
  range: Range;
  /** Queries whose totals make one row. The first measure of the first one is the number of events. */
  totals: [Selection, ...Selection[]];
  /** Measure of the chart, under the filters of the first query. */
  charted: string;
}

interface EarlierPeriod {
  totals: Entry;
  /** Numbers by the time of the site's clocks in the current period. Undefined if the days are stored without hours. */
  steps: Map<number, number | null> | undefined;
}

export interface UsualPeriod {
  /** Measure of the number of events. */
  events: string;
  /** Totals of the range until the end of the comparison. */
  own: Entry;
  earlier: EarlierPeriod[];
  /** End of the steps that are loaded, in Unix seconds. */
  until: number;
}

/** Returns the pause between two loads. The comparison of many days changes slowly, and costs the most. */
export function renewalSeconds(range: Range): number {
  return range.end !== undefined || range.seconds > 2 * DAY ? HOUR / 2 : BUCKET;
}

/** Returns the moment with the same time on the site's clocks. */
function weeksBefore(time: number, weeks: number): string {
  const [date = "", clock] = inputOf(time).split("T");
  return isoTime(momentOf(dateAfter(date, -7 * weeks), clock));
}

/** Returns null if the range has no usual: it is longer than a week, has only begun, or has too few weeks before it. */
export async function loadUsualPeriod(ask: Ask, subject: PeriodSubject, now: number): Promise<UsualPeriod | null> {
  const { site, range, charted } = subject;
  const from = range.start ?? stepStart(now - range.seconds, BUCKET);
  const to = range.end ?? stepStart(now, BUCKET);
  if (range.seconds > WEEK + HOUR || to <= from) return null;
  const weeks = await loadCountedWeeks(ask, subject, dateOf(from), dateOf(to - 1));
  if (weeks.length < MIN_WEEKS) return null;
  const until = range.end ?? now + 2 * renewalSeconds(range);
  const {
    filters,
    measures: [events = ""],
  } = subject.totals[0];
  const periods: EarlierPeriod[] = [];
  for (const week of weeks) {
    const start = weeksBefore(from, week);
    const end = weeksBefore(to, week);
    // The clocks of that week may have skipped the whole range.
    const totals = start < end ? await loadTotals(ask, subject, start, end) : undefined;
    if (!totals) continue;
    const answer = await ask({
      site,
      filters,
      from: start,
      to: weeksBefore(until, week),
      granularity: range.granularity,
      measures: [charted],
    });
    const rows = storedRows(answer);
    periods.push({
      totals,
      steps: rows && new Map(rows.map((row) => [wallClock(seconds(row["time"])) + week * WEEK, number(row[charted])])),
    });
  }
  const earlier = sinceFirstCount(periods, ({ totals }) => totals[events]);
  const own = await loadTotals(ask, subject, isoTime(from), isoTime(to));
  return own && earlier.length >= MIN_WEEKS ? { events, own, earlier, until } : null;
}

/** Returns undefined if the store no longer has these numbers. */
async function loadTotals(
  ask: Ask,
  { site, totals }: PeriodSubject,
  from: string,
  to: string,
): Promise<Entry | undefined> {
  const row: Entry = {};
  for (const { filters, measures, isOptional } of totals) {
    const rows = storedRows(await ask({ site, from, to, filters, measures }));
    if (!rows && !isOptional) return undefined;
    Object.assign(row, rows?.[0]);
  }
  return row;
}

/** Compares a count or a sum. */
export function countStanding({ own, earlier }: UsualPeriod, measure: string): Standing | undefined {
  const counts = sinceFirstCount(
    earlier.map(({ totals }) => number(totals[measure]) ?? 0),
    Boolean,
  );
  return counts.length < MIN_WEEKS ? undefined : standingOf(number(own[measure]) ?? 0, middleHalf(counts));
}

/** Compares a number that does not say by itself how many events it stands for: a rate, a mean, an amount of money. */
export function valueStanding(period: UsualPeriod, read: (totals: Entry) => number | null): Standing | undefined {
  const value = read(period.own);
  const values = period.earlier.flatMap(({ totals }) => read(totals) ?? []);
  if (value === null || values.length < MIN_WEEKS) return undefined;
  const usual = middleHalf(values);
  if (countStanding(period, period.events)?.verdict === "unclear")
    return { ...usual, views: value, verdict: "unclear" };
  const isAbove = value > Math.max(usual.high, usual.median * (1 + NOTABLE));
  const isBelow = value < Math.min(usual.low, usual.median * (1 - NOTABLE));
  return { ...usual, views: value, verdict: isAbove ? "above" : isBelow ? "below" : "usual" };
}

/** Returns the usual of each step of a chart. `absent` is the number of a step without events. */
export function usualSteps(
  { earlier, until }: UsualPeriod,
  times: readonly number[],
  absent: 0 | null,
  isAddedUp = false,
): (MiddleHalf | undefined)[] {
  const clocks = times.map(wallClock);
  const weeks = earlier.flatMap(({ steps }) => (steps ? [clocks.map((clock) => steps.get(clock) ?? absent)] : []));
  const lines = isAddedUp ? weeks.map(addedUp) : weeks;
  return times.map((time, at) => {
    const values = lines.flatMap((line) => line[at] ?? []);
    return time < until && values.length >= MIN_WEEKS ? middleHalf(values) : undefined;
  });
}
