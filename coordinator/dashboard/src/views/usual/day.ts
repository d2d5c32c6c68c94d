// Views of a day by the time of day, and those of the same weekdays before it.
//
// Owns: the choice of the days, and their queries. Does not own: the arithmetic (curves.ts), the words (day-panel.tsx).
//
// Positions are times on the site's clocks, so 10:00 stands beside 10:00 on a day with a change of the clocks, too.

import type { Query } from "../../live";
import { type Entry, number, text } from "../../answers/answer";
import { STEP_SECONDS } from "../../state/ranges";
import { dateAfter } from "../../state/zone";
import { type Ask, IncompleteError, completeRows } from "./asking";
import { type Curve, type Standing, curveOf, middleHalf, standingOf, usualAt, viewsUntil } from "./curves";

const { "5m": BUCKET, "1d": DAY } = STEP_SECONDS;

const WEEKS = 8;
export const MIN_DAYS = 3;

export interface Subject {
  site: string;
  /** Measure of views. */
  count: string;
  filters: NonNullable<Query["filters"]>;
  date: string;
}

export interface Day {
  total: number;
  /** Undefined for a day that is queried only as a whole. */
  curve: Curve | undefined;
}

function sameWeekdays(date: string): string[] {
  return Array.from({ length: WEEKS }, (_, n) => dateAfter(date, -7 * (n + 1)));
}

/** Returns the same weekdays before a date that have views, except the first of all `countedDates`: counting may have begun in its middle. */
export function weekdaysBefore(date: string, countedDates: readonly string[]): string[] {
  const afterFirst = countedDates.toSorted().slice(1);
  return sameWeekdays(date).filter((earlier) => afterFirst.includes(earlier));
}

/** Returns the curves of the days that have one, or none if these are too few. */
export function curvesOf(days: readonly Day[]): Curve[] {
  const curves = days.flatMap(({ curve }) => (curve ? [curve] : []));
  return curves.length < MIN_DAYS ? [] : curves;
}

/** Compares a day until a time of day. A whole day needs only totals. Returns undefined if there are too few days for that. */
export function standingOfDay(day: Day, position: number, earlier: readonly Day[]): (Standing & { days: number }) | undefined {
  if (position >= DAY) return earlier.length < MIN_DAYS ? undefined : { ...standingOf(day.total, middleHalf(earlier.map(({ total }) => total))), days: earlier.length };
  const curves = curvesOf(earlier);
  return curves.length === 0 ? undefined : { ...standingOf(day.total, usualAt(curves, position)), days: curves.length };
}

/** Loads a day that has reached the time of day `position`. */
export async function loadDay(ask: Ask, { site, count, filters, date }: Subject, position = DAY): Promise<Day> {
  const query = { site, from: date, to: dateAfter(date, 1), measures: [count], filters };
  const totalOf = (rows: Entry[]) => rows.reduce((sum, row) => sum + (number(row[count]) ?? 0), 0);
  try {
    const rows = completeRows(await ask({ ...query, granularity: "5m" }));
    const curve = curveOf(rows.map((row) => [timeOfDay(text(row, "time")), number(row[count]) ?? 0]), BUCKET, position);
    // In the hour that clocks repeat, some steps lie ahead of the time of day. They are not compared yet.
    return { total: position < DAY ? viewsUntil(curve, position) : totalOf(rows), curve };
  } catch (error) {
    if (!(error instanceof IncompleteError) || error.completeness.isTemporary || position < DAY) throw error;
    // The total is incomplete as well, unless only the hours are gone.
    return { total: totalOf(completeRows(await ask({ ...query, granularity: "1d" }))), curve: undefined };
  }
}

/** Loads the same weekdays before the date. A day without any views of the site was not counted, but one without views of a filter has 0. */
export async function loadEarlierDays(ask: Ask, subject: Subject): Promise<Day[]> {
  const { site, count, date } = subject;
  const countedDates: string[] = [];
  // One query for all weeks would read 57 days instead of 16.
  for (const earlier of sameWeekdays(date)) {
    const rows = completeRows(await ask({ site, from: dateAfter(earlier, -1), to: dateAfter(earlier, 1), granularity: "1d", measures: [count] }));
    countedDates.push(...rows.filter((row) => number(row[count])).map((row) => text(row, "time").slice(0, 10)));
  }
  const days: Day[] = [];
  for (const earlier of weekdaysBefore(date, countedDates)) days.push(await loadDay(ask, { ...subject, date: earlier }));
  return days;
}

/** Returns the seconds since midnight of a time in an answer, which has the offset of the site's zone. */
function timeOfDay(time: string): number {
  return Number(time.slice(11, 13)) * 3_600 + Number(time.slice(14, 16)) * 60;
}
