// Orders of the table of top pages: by the numbers of the range, by the visitors of this moment, by growth, or by the
// time per view.
//
// Owns: the choice of the pages, and their order.
// Does not own: the numbers beside them (queries/index.ts, url-table.tsx).

import type { Answer, Query } from "../../live";
import { type Entry, entries, number } from "../../answers/answer";
import { isAdditive } from "../../state/schema";
import { perCount } from "../../text/measures";
import {
  type Scope,
  TOP_URLS,
  columnsOf,
  countOf,
  filtersOf,
  hasActive,
  pageColumns,
  topUrlsQuery,
  urlDetailQueries,
} from "../../queries";

/** Name of the table in the address of the page. */
const PANEL = "pages";
/** Period whose views are compared with those of the period before. */
const GROWTH = "30m";
/**
 * Number of pages among which the growing ones and the longest read ones are found. A page that grows much is also read
 * much.
 */
const CANDIDATES = 200;
/** Number of views from which the time per view is that of a page, and not of a few readers. */
const ENOUGH_VIEWS = 10;
/** Measure of the time that readers spend on a page. */
const TIME_SPENT = "engaged_ms";

export type PageOrder = "top" | "now" | "rising" | "longest";

export const ORDER_TITLES: Record<PageOrder, { title: string; hint: string }> = {
  top: { title: "Top pages", hint: "Pages in the order of the number that the chart shows" },
  now: { title: "Right now", hint: "Pages with the most visitors in the last five minutes" },
  rising: {
    title: "Rising",
    hint: "Pages that gained the most views in the last 30 minutes, compared with the 30 minutes before",
  },
  longest: {
    title: "Longest read",
    hint: `Pages on which readers spent the most time per view, of those with at least ${ENOUGH_VIEWS} views`,
  },
};

/** Returns the orders to choose from. A range in the past has only its own numbers. */
export function ordersOf(scope: Pick<Scope, "schema" | "audience" | "range">): PageOrder[] {
  const orders: PageOrder[] = ["top"];
  if (scope.range.end === undefined)
    orders.push(...(hasActive(scope) ? (["now", "rising"] as const) : (["rising"] as const)));
  if (scope.audience === "people" && scope.schema.measures.has(TIME_SPENT)) orders.push("longest");
  return orders;
}

export function orderOf(scope: Pick<Scope, "schema" | "audience" | "panels" | "range">): PageOrder {
  return ordersOf(scope).find((order) => order === scope.panels[PANEL]) ?? "top";
}

/** Returns the change of the address that chooses an order. */
export function withOrder(
  { panels: { [PANEL]: _, ...panels } }: Pick<Scope, "panels">,
  order: PageOrder,
): Pick<Scope, "panels"> {
  return { panels: order === "top" ? panels : { ...panels, [PANEL]: order } };
}

/** Returns the query for the pages of the chosen order, and those for the details of the shown pages. */
export function pageQueries(scope: Scope, shown: string[]): Record<string, Query> {
  const details = urlDetailQueries(scope, shown);
  const order = orderOf(scope);
  if (order === "top") return { urls: topUrlsQuery(scope), ...details };
  if (order === "longest")
    return { longest: { ...topUrlsQuery(scope), orderBy: countOf(scope), limit: CANDIDATES }, ...details };
  // The other orders choose pages by recent events, so the numbers of the range are a query of their own.
  const numbers = details["urlSteps"];
  if (numbers) details["urlNumbers"] = { ...numbers, granularity: "all", measures: columnsOf(scope) } as Query;
  return { [order]: recentQuery(scope, order), ...details };
}

function recentQuery(scope: Scope, order: "now" | "rising"): Query {
  const { site, where, audience } = scope;
  const of = { site, filters: filtersOf(where, audience), to: "now", granularity: "all", groupBy: pageColumns(scope) };
  if (order === "now") return { ...of, from: "-5m", measures: ["active"], limit: TOP_URLS };
  return { ...of, from: `-${GROWTH}`, versus: GROWTH, measures: [countOf(scope)], limit: CANDIDATES };
}

/** Returns the rows of the chosen pages, the first one first. */
export function orderedPages(scope: Scope, answers: Record<string, Answer | undefined>): Entry[] {
  const order = orderOf(scope);
  // Pages with events of other kinds have rows, too.
  if (order === "top")
    return entries(answers["urls"]).filter((row) =>
      isAdditive(scope.measure) ? number(row[scope.measure]) : number(row[scope.measure]) !== null,
    );
  if (order === "now") return entries(answers["now"]).filter((row) => number(row["active"]));
  const count = countOf(scope);
  const isListed = (row: Entry) =>
    order === "rising" ? isRising(row, count) : (number(row[count]) ?? 0) >= ENOUGH_VIEWS && sizeOf(scope, row) > 0;
  return entries(answers[order])
    .filter(isListed)
    .toSorted((a, b) => sizeOf(scope, b) - sizeOf(scope, a))
    .slice(0, TOP_URLS);
}

/** Returns the measure that the pages are ordered by, or the count for the orders by recent events. */
export function leadingMeasure(scope: Scope): string {
  const order = orderOf(scope);
  return order === "longest" ? TIME_SPENT : order === "top" ? scope.measure : countOf(scope);
}

/** Returns the number that the pages are ordered by. */
export function sizeOf(scope: Scope, row: Entry): number {
  const count = countOf(scope);
  const sizes: Record<PageOrder, () => number | null> = {
    top: () => number(row[scope.measure]),
    now: () => number(row["active"]),
    rising: () => gainOf(row, count),
    longest: () => perCount(TIME_SPENT, number(row[TIME_SPENT]), number(row[count])),
  };
  return sizes[orderOf(scope)]() ?? 0;
}

/** Returns the growth of a page: its recent views beyond those of the period before. */
export function gainOf(row: Entry | undefined, count: string): number | null {
  const now = number(row?.[count]);
  return now === null ? null : now - (number(row?.[`versus.${count}`]) ?? 0);
}

/** Returns true if the growth is more than two standard deviations of the difference between two random counts. */
export function isRising(row: Entry, count: string): boolean {
  const [now, before] = [number(row[count]) ?? 0, number(row[`versus.${count}`]) ?? 0];
  return now - before > 2 * Math.sqrt(now + before);
}
