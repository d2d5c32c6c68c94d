// Choice of the earlier weeks that make the usual of a day or of any other period.

import { number, text } from "../../answers/answer";
import { dateAfter } from "../../state/zone";
import { type Ask, storedRows } from "../asking";

const WEEKS = [1, 2, 3, 4, 5, 6, 7, 8];
export const MIN_WEEKS = 3;

/**
 * Returns the weeks back in which all days from `first` to `last` have views. The first of all `countedDates` may have
 * begun in its middle.
 */
export function countedWeeks(first: string, last: string, countedDates: readonly string[]): number[] {
  const inFull = [...new Set(countedDates)].sort().slice(1);
  const dates: string[] = [];
  for (let date = first; date <= last; date = dateAfter(date, 1)) dates.push(date);
  return WEEKS.filter((week) => dates.every((date) => inFull.includes(dateAfter(date, -7 * week))));
}

export async function loadCountedWeeks(
  ask: Ask,
  { site, count }: { site: string; count: string },
  first: string,
  last: string,
): Promise<number[]> {
  const countedDates: string[] = [];
  // For a single day, one query for all weeks would read 57 days instead of 16.
  for (const week of WEEKS) {
    const rows =
      storedRows(
        await ask({
          site,
          from: dateAfter(first, -7 * week - 1),
          to: dateAfter(last, -7 * week + 1),
          granularity: "1d",
          measures: [count],
        }),
      ) ?? [];
    countedDates.push(...rows.filter((row) => number(row[count])).map((row) => text(row, "time").slice(0, 10)));
  }
  return countedWeeks(first, last, countedDates);
}

/**
 * Drops the oldest weeks while they have nothing: the author, goal or group of readers did not exist yet. The latest
 * week comes first.
 */
export function sinceFirstCount<Week>(weeks: readonly Week[], total: (week: Week) => unknown): Week[] {
  return weeks.slice(0, weeks.findLastIndex(total) + 1);
}
