// Queries for the readers of weeks and months, and the rows of their card.

import { entries, number, text } from "../../answers/answer";
import type { Answer, Queries } from "../../live";
import { ALL_URLS, type Scope } from "../../queries";
import { filteredDimensions } from "../../queries/few-readers";
import { MONTHLY_READERS, READER_COHORT, WEEKLY_READERS } from "../../state/schema";

const WEEKS = 12;
const EVERY_MS = 30_000;

export function hasReaders({ schema, audience }: Scope): boolean {
  return (
    audience === "people" && [WEEKLY_READERS, MONTHLY_READERS].every((name) => schema.measures.get(name) === "sum")
  );
}

/** A filter would test only the one view of each reader that has the mark. */
export function isFiltered({ where }: Scope): boolean {
  return filteredDimensions(where).length > 0;
}

/** The coordinator rounds the start of a range down to that of a week or a month. */
export function readerQueries({ site, schema }: Scope): Queries {
  const untilNow = { site, to: "now", fill: true, everyMs: EVERY_MS, isOptional: true };
  const weeks = { ...untilNow, from: `-${7 * (WEEKS - 1)}d`, granularity: "1w", measures: [WEEKLY_READERS] };
  return {
    "readers.weeks": weeks,
    "readers.months": { ...untilNow, from: "-335d", granularity: "1month", measures: [MONTHLY_READERS] },
    ...(schema.dimensions.includes(READER_COHORT) && {
      "readers.cohorts": { ...weeks, groupBy: [READER_COHORT], fill: false, limit: ALL_URLS },
    }),
  };
}

export interface Period {
  /** First day, like 2026-11-30. */
  date: string;
  readers: number;
}

/** Returns the periods from the first one with readers. Earlier ones were not counted, so they are not shown as empty. */
export function readPeriods(answer: Answer | undefined, measure: string): Period[] {
  const periods = entries(answer).map((row) => ({
    date: text(row, "time").slice(0, 10),
    readers: number(row[measure]) ?? 0,
  }));
  const first = periods.findIndex(({ readers }) => readers > 0);
  return first < 0 ? [] : periods.slice(first);
}

interface CohortCount extends Period {
  firstWeek: string;
  channel: string;
}

export function readCohorts(answer: Answer | undefined): CohortCount[] {
  return entries(answer).flatMap((row) => {
    const [, firstWeek, channel = ""] = /^(\d{4}-\d\d-\d\d) (.*)$/.exec(text(row, READER_COHORT)) ?? [];
    const date = text(row, "time").slice(0, 10);
    return firstWeek === undefined ? [] : { date, firstWeek, channel, readers: number(row[WEEKLY_READERS]) ?? 0 };
  });
}

/** Returns the readers of a week's cohort in each of these weeks. The first week is its own. */
export function followCohort(counts: readonly CohortCount[], weeks: readonly Period[]): number[] {
  const cohort = counts.filter(({ firstWeek }) => firstWeek === weeks[0]?.date);
  return weeks.map((week) => cohort.reduce((sum, { date, readers }) => sum + (date === week.date ? readers : 0), 0));
}

/** Returns true if the weeks of a cohort begin on another day than those of the rows. No row follows such a cohort. */
export function hasOtherWeeks({ date, firstWeek }: CohortCount): boolean {
  return new Date(date).getUTCDay() !== new Date(firstWeek).getUTCDay();
}
