// Views of each minute of the last half hour.

import { entries, number, seconds } from "../../answers/answer";
import type { Answer, Query } from "../../live";
import { type Scope, countOf, filtersOf } from "../../queries";

const MINUTES = 30;
/** Minutes that the rate is the mean of. */
const RATE_MINUTES = 5;

export interface Minute {
  /** Unix seconds. */
  start: number;
  views: number;
}

export function minutesQuery(scope: Scope): Query {
  return {
    site: scope.site,
    filters: filtersOf(scope.where),
    from: `-${MINUTES}m`,
    to: "now",
    granularity: "1m",
    measures: [countOf(scope)],
  };
}

/** Returns every minute, also those without views. The last one is running. */
export function recentMinutes(answer: Answer, count: string, now: number): Minute[] {
  const views = new Map(entries(answer).map((row) => [seconds(row["time"]), number(row[count]) ?? 0]));
  // The clock of the browser may be wrong, so that of the server comes first.
  const running = Math.max(seconds(answer.facts?.runningFrom || null) || Math.floor(now / 60) * 60, ...views.keys());
  return Array.from({ length: MINUTES }, (_, n) => {
    const start = running - (MINUTES - 1 - n) * 60;
    return { start, views: views.get(start) ?? 0 };
  });
}

/** Returns the mean of the last minutes that have ended. */
export function perMinute(minutes: Minute[]): number {
  return minutes.slice(-RATE_MINUTES - 1, -1).reduce((sum, { views }) => sum + views, 0) / RATE_MINUTES;
}
