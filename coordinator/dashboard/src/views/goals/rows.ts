// Rows of the tables of a goal, with their revenue beside them.
//
// Invariant: the conversions of a table add up to the total, except that a story counts for each of its authors and
// tags.

import { type Entry, entries, groupRows, number, text } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import type { Answer, Answers } from "../../live";
import { type Byline, readByline } from "../../queries/pages";
import { OTHER } from "../../text/names";
import { CONVERSIONS, CONVERTING, type Credit, RATE, REACHED, REVENUE } from "../../queries/goals";
import { type Money, addMoney, readMoney } from "../../answers/money";

export interface GoalRow {
  /** Set for a page among those of several sites. */
  site?: string;
  value: string;
  /** Name of a row that stands for no value. Such rows come last. */
  remainder?: string;
  byline?: Byline;
  conversions: number;
  /** Distinct visitors who converted, all visitors of the row, and the ratio of the two. */
  converting: number | null;
  reached: number | null;
  rate: number | null;
  revenue: Money;
  /** True for a value that is listed for its many visitors alone. */
  isUnconverted?: true;
}

export const OTHERS = "All others";
const NO_STORY = "No story";
export const NO_RECENT_STORY = "No story, or not known";
export const NO_VISIT = "Visit not known";

/** Returns the rows of the query with this name. */
export function listedRows(answers: Answers, name: string, column = ""): GoalRow[] {
  // Sites can share a URL.
  const keyOf = (row: Entry) => text(row, "site") + text(row, column);
  // A part of the revenue would look like a low amount.
  const revenue = groupRows(entries(ifComplete(answers[`${name}.revenue`])), keyOf);
  const rated = new Map(entries(answers[`${name}.rates`]).map((row) => [keyOf(row), row]));
  const converted = entries(answers[name])
    .filter((row) => row[CONVERSIONS])
    .map((row) => ({ ...rated.get(keyOf(row)), ...row }));
  // A row with refunds and no sale has only its revenue.
  const listed = new Set(converted.map(keyOf));
  const refunded: Entry[] = [...revenue]
    .filter(([key, amounts]) => !listed.has(key) && amounts.some((row) => Number(row[REVENUE]) < 0))
    .map(([, [first]]) => ({ ...first, [CONVERSIONS]: 0 }));
  return [...converted, ...(ifComplete(answers[name]) && !answers[name]?.facts?.truncated ? refunded : [])].map(
    (row) => ({
      site: text(row, "site"),
      value: text(row, column),
      ...(row[column] === OTHER && { remainder: OTHERS }),
      byline: readByline(row, column),
      conversions: Number(row[CONVERSIONS]),
      converting: number(row[CONVERTING]) || null,
      reached: number(row[REACHED]) || null,
      rate: number(row[RATE]),
      revenue: readMoney(revenue.get(keyOf(row)) ?? [], REVENUE),
    }),
  );
}

/** Returns the listed rows, and one for the conversions that both they and `beside` lack. */
export function goalRows(answers: Answers, name: string, column: string, beside: GoalRow[] = []): GoalRow[] {
  const all = [...listedRows(answers, name, column), ...beside];
  const rows = all.filter(({ value }) => value !== OTHER);
  // Days from before a dimension existed may have only the total.
  const isPartial = answers[name]?.facts?.complete === false;
  const total = summed(isPartial || answers[name]?.facts?.truncated ? listedRows(answers, "totals") : all);
  const listed = summed(rows);
  const conversions = total.conversions - listed.conversions;
  if (conversions <= 0) return rows;
  const taken = [...listed.revenue].map(([currency, amount]) => [currency, -amount] as const);
  const revenue = addMoney(ifComplete(answers[`${name}.revenue`]) ? [...total.revenue, ...taken] : []);
  return [...rows, { ...total, remainder: isPartial ? "Not known" : OTHERS, conversions, revenue }];
}

/** Returns those of the largest values that have no conversion. Only a whole table proves that. */
export function unconvertedValues(answers: Answers, name: string, column: string): string[] {
  if (!ifComplete(answers[name]) || answers[name]?.facts?.truncated) return [];
  const listed = new Set([OTHER, ...listedRows(answers, name, column).map(({ value }) => value)]);
  return entries(ifComplete(answers[`${name}.largest`]))
    .filter((row) => row["views"] && !listed.has(text(row, column)))
    .map((row) => text(row, column));
}

/** Returns the answer with their visitors. For many days, it follows a moment later. */
export function unconvertedAnswer(answers: Answers, name: string): Answer | undefined {
  return answers[`${name}.unconverted`] ?? answers[`${name}.largest`];
}

export function unconvertedRows(answers: Answers, name: string, column: string): GoalRow[] {
  const counted = entries(ifComplete(unconvertedAnswer(answers, name)));
  return unconvertedValues(answers, name, column).map((value) => {
    const reached = number(counted.find((row) => text(row, column) === value)?.["visitors"]);
    return { ...summed([]), value, converting: 0, reached, rate: reached ? 0 : null, isUnconverted: true };
  });
}

/** Returns the rows of the credited pages, and names the conversions without one. */
export function storyRows(answers: Answers, credit: Credit): GoalRow[] {
  const noStory = credit === "recent_story" ? NO_RECENT_STORY : NO_STORY;
  return goalRows(answers, "stories", credit, [
    ...listedRows(answers, "noStory").map((row) => ({ ...row, remainder: noStory })),
    ...listedRows(answers, "noVisit").map((row) => ({ ...row, remainder: NO_VISIT })),
  ]);
}

/** Returns the number of credited pages, if the list of their revenue names them all. */
export function countStories(answers: Answers, credit: Credit): number | undefined {
  const answer = ifComplete(answers["stories.revenue"]);
  const rows = entries(answer);
  if (!answer || answer.facts?.truncated || rows.some((row) => row[credit] === OTHER)) return undefined;
  return new Set(rows.map((row) => text(row, "site") + text(row, credit))).size;
}

/** Returns one row in place of several. Distinct visitors cannot be summed. */
export function summed(rows: GoalRow[]): GoalRow {
  return {
    value: OTHER,
    conversions: rows.reduce((total, row) => total + row.conversions, 0),
    converting: null,
    reached: null,
    rate: null,
    revenue: addMoney(rows.flatMap((row) => [...row.revenue])),
  };
}
