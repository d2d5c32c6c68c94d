// Comparisons with the usual in queries and rows.

import { type Entry, figure, number } from "../answers/answer";
import { completenessOf, lacksHours } from "../answers/completeness";
import type { Answer, Query } from "../live";
import { type Range, STEP_SECONDS } from "../state/ranges";

/** A week, in which the clocks may be set back. */
const LONGEST_SECONDS = 7 * STEP_SECONDS["1d"] + STEP_SECONDS["1h"];
/** Intervals of a comparison that is the only source of its number, and of one that stands beside a live number. */
export const PANEL_MS = 5_000;
const BESIDE_MS = 30_000;
/** Comparison whose answer also has the reason for a verdict. Each of its measures then costs some lists. */
export const WHY = "usual:why";

export type Verdict = "better" | "usual" | "weaker" | "unclear";

export interface Standing {
  value: number | null;
  low: number;
  median: number;
  high: number;
  verdict: Verdict;
}

export function versusUsual(query: Query, versus = "usual", everyMs = BESIDE_MS): Query {
  return { ...query, versus, everyMs, isLate: true, isOptional: true };
}

export function canHaveUsual(range: Range): boolean {
  return !range.beside && range.seconds <= LONGEST_SECONDS;
}

/** Returns true once it is known that the totals have no usual. They are compared with one earlier period then. */
export function lacksUsual(range: Range, usual: Answer | undefined, count: string): boolean {
  if (!usual) return !canHaveUsual(range);
  return figure(usual, `usual.${count}`) === null && !completenessOf({ usual }).isTemporary;
}

/** Returns undefined if a row has no usual range. `judged` is the column with the number that is compared. */
export function readStanding(row: Entry | undefined, measure: string, judged = measure): Standing | undefined {
  const median = number(row?.[`usual.${measure}`]);
  if (!row || median === null || row[`reason.${measure}`] === "incomplete") return undefined;
  return {
    value: number(row[judged]),
    low: number(row[`low.${measure}`]) ?? median,
    median,
    high: number(row[`high.${measure}`]) ?? median,
    verdict: (row[`verdict.${measure}`] ?? "unclear") as Verdict,
  };
}

/** Returns the reason why a comparison is missing, if it is a gap in the data. */
export function usualProblem(usual: Answer | undefined): string | undefined {
  const { isComplete, text } = completenessOf({ usual });
  if (isComplete) return undefined;
  return lacksHours(usual) ? "The hours of these days are no longer stored" : text;
}
