// Rows of the tables of a goal.
//
// Invariant: the conversions of a table add up to the total, except that a story counts for each of its authors and
// tags.

import { entries, figure, groupRows, number, sum, text } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import type { LiveState } from "../../live";
import { OTHER } from "../../text/names";
import type { Credit, Terms } from "./goal";
import { type Money, addMoney, readMoney } from "./money";

type Answers = LiveState["answers"];

export interface GoalRow {
  value: string;
  /** Name of a row that stands for no value. Such rows come last. */
  remainder?: string;
  conversions: number;
  /** Distinct visitors who converted, and their share of all visitors of the row. */
  converting: number | null;
  rate: number | null;
  revenue: Money;
}

export const OTHERS = "All others";
const NO_STORY = "No story";
export const NO_VISIT = "Visit not known";

/**
 * Returns the share of the visitors who converted. It has no meaning if conversions have no visitors, or other ones
 * than the views.
 */
export function conversionRate(conversions: number, converting: number | null, visitors: number | null): number | null {
  if (!visitors || (conversions > 0 && !converting) || (converting ?? 0) > visitors) return null;
  return (converting ?? 0) / visitors;
}

/** Returns the revenue of a table by value. A part of it would look like a low amount. */
function revenueRows(answers: Answers, name: string) {
  return entries(ifComplete(answers[`${name}.revenue`]));
}

export function totalRevenue(answers: Answers, terms: Terms): Money {
  return readMoney(revenueRows(answers, "totals"), terms.revenue);
}

/** Returns the denominators of a table's rates, by value. */
export function allVisitors(answers: Answers, name: string): Map<string, number | null> {
  return new Map(
    ifComplete(answers[`${name}.reach`])?.rows.map(([value, visitors]) => [String(value ?? ""), number(visitors)]),
  );
}

/** Returns the rows of the queries with this name. */
export function goalRows(answers: Answers, name: string, dimension: string, terms: Terms): GoalRow[] {
  const revenue = groupRows(revenueRows(answers, name), (row) => text(row, dimension));
  const reach = allVisitors(answers, name);
  const all = entries(answers[name]).filter((row) => number(row[terms.conversions]));
  const named = all.filter((row) => text(row, dimension) !== OTHER);
  const rows = named.map((row): GoalRow => {
    const value = text(row, dimension);
    const conversions = number(row[terms.conversions]) ?? 0;
    const converting = number(row[terms.converting]) || null;
    return {
      value,
      conversions,
      converting,
      rate: conversionRate(conversions, converting, reach.get(value) ?? null),
      revenue: readMoney(revenue.get(value) ?? [], terms.revenue),
    };
  });
  // Answers arrive one by one, so the total may be ahead of a table that is whole.
  // Days from before a dimension existed may have only the total.
  const isPartial = answers[name]?.facts?.complete === false;
  const total =
    isPartial || answers[name]?.facts?.truncated
      ? (figure(answers["totals"], terms.conversions) ?? 0)
      : sum(all, terms.conversions);
  const rest = total - sum(named, terms.conversions);
  if (rest <= 0) return rows;
  const listed = rows.flatMap((row) => [...row.revenue].map(([currency, amount]) => [currency, -amount] as const));
  return [
    ...rows,
    {
      value: OTHER,
      remainder: isPartial ? "Not known" : OTHERS,
      conversions: rest,
      converting: null,
      rate: null,
      revenue: addMoney(revenue.size > 0 ? [...totalRevenue(answers, terms), ...listed] : []),
    },
  ];
}

export function storyRows(answers: Answers, credit: Credit, terms: Terms): GoalRow[] {
  const rows = goalRows(answers, "stories", credit, terms);
  const parts: [query: string, remainder: string][] = answers["unknown"]
    ? [
        ["none", NO_STORY],
        ["unknown", NO_VISIT],
      ]
    : [["stories", credit === "visit_entry" ? NO_VISIT : NO_STORY]];
  // A list that is cut may have the conversions without a story among its others.
  const remainders = rows.some(({ value }) => value === "") ? parts : [];
  return [
    ...rows.filter(({ value }) => value !== ""),
    ...remainders.flatMap(([query, remainder]) =>
      goalRows(answers, query, credit, terms)
        .filter(({ value }) => value === "")
        .map((row) => ({ ...row, remainder, rate: null })),
    ),
  ];
}

/** Returns the numbers of several rows together. Distinct visitors cannot be summed. */
export function summed(rows: GoalRow[]): Omit<GoalRow, "value"> {
  const converting = rows.length === 1 ? (rows[0]?.converting ?? null) : null;
  return {
    conversions: rows.reduce((total, row) => total + row.conversions, 0),
    converting,
    rate: null,
    revenue: addMoney(rows.flatMap((row) => [...row.revenue])),
  };
}
