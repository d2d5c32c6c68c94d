// Views of a day by the time of day, and those of the same weekdays before it.
//
// Owns: the queries.
// Does not own: the choice of the days (weeks.ts), the arithmetic (curves.ts), the words (day-panel.tsx).
//
// Positions are times on the site's clocks, so 10:00 stands beside 10:00 on a day with a change of the clocks, too.

import type { Query } from "../../live";
import { type Entry, number, text } from "../../answers/answer";
import { STEP_SECONDS } from "../../state/ranges";
import { dateAfter } from "../../state/zone";
import { type Ask, IncompleteError, completeRows } from "../asking";
import { type Curve, type Standing, curveOf, middleHalf, standingOf, usualAt, viewsUntil } from "./curves";
import { MIN_WEEKS, loadCountedWeeks, sinceFirstCount } from "./weeks";

const { "5m": BUCKET, "1d": DAY } = STEP_SECONDS;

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

/** Returns the curves of the days that have one, or none if these are too few. */
export function curvesOf(days: readonly Day[]): Curve[] {
  const curves = days.flatMap(({ curve }) => (curve ? [curve] : []));
  return curves.length < MIN_WEEKS ? [] : curves;
}

/**
 * Compares a day until a time of day. A whole day needs only totals. Returns undefined if there are too few days for
 * that.
 */
export function standingOfDay(
  day: Day,
  position: number,
  earlier: readonly Day[],
): (Standing & { days: number }) | undefined {
  if (position >= DAY)
    return earlier.length < MIN_WEEKS
      ? undefined
      : { ...standingOf(day.total, middleHalf(earlier.map(({ total }) => total))), days: earlier.length };
  const curves = curvesOf(earlier);
  return curves.length === 0 ? undefined : { ...standingOf(day.total, usualAt(curves, position)), days: curves.length };
}

/** Loads a day that has reached the time of day `position`. */
export async function loadDay(ask: Ask, { site, count, filters, date }: Subject, position = DAY): Promise<Day> {
  const query = { site, from: date, to: dateAfter(date, 1), measures: [count], filters };
  const totalOf = (rows: Entry[]) => rows.reduce((sum, row) => sum + (number(row[count]) ?? 0), 0);
  try {
    const rows = completeRows(await ask({ ...query, granularity: "5m" }));
    const curve = curveOf(
      rows.map((row) => [timeOfDay(text(row, "time")), number(row[count]) ?? 0]),
      BUCKET,
      position,
    );
    // In the hour that clocks repeat, some steps lie ahead of the time of day. They are not compared yet.
    return { total: position < DAY ? viewsUntil(curve, position) : totalOf(rows), curve };
  } catch (error) {
    if (!isPermanentGap(error) || position < DAY) throw error;
    // The total is incomplete as well, unless only the hours are gone.
    return { total: totalOf(completeRows(await ask({ ...query, granularity: "1d" }))), curve: undefined };
  }
}

/**
 * Loads the same weekdays before the date. A day without any views of the site was not counted, but one without views
 * of a filter has 0.
 */
export async function loadEarlierDays(ask: Ask, subject: Subject): Promise<Day[]> {
  const { date } = subject;
  const days: Day[] = [];
  for (const week of await loadCountedWeeks(ask, subject, date, date)) {
    try {
      days.push(await loadDay(ask, { ...subject, date: dateAfter(date, -7 * week) }));
    } catch (error) {
      if (!isPermanentGap(error)) throw error;
    }
  }
  return sinceFirstCount(days, ({ total }) => total);
}

function isPermanentGap(error: unknown): boolean {
  return error instanceof IncompleteError && !error.completeness.isTemporary;
}

/** Returns the seconds since midnight of a time in an answer, which has the offset of the site's zone. */
function timeOfDay(time: string): number {
  return Number(time.slice(11, 13)) * 3_600 + Number(time.slice(14, 16)) * 60;
}
