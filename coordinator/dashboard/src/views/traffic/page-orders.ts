// Orders of the table of top pages: by the numbers of the range, by the visitors of this moment, by growth, or by the
// time per view.
//
// Owns: the choice of the pages, and their order.
// Does not own: the numbers beside them (queries/index.ts, url-table.tsx).

import { type Entry, entries, number } from "../../answers/answer";
import type { Answers, Queries } from "../../live";
import { pageColumns } from "../../queries/pages";
import { STEP_SECONDS } from "../../state/ranges";
import { isAdditive } from "../../state/schema";
import { perCount } from "../../text/measures";
import {
  LAST_MINUTES,
  MORE_VALUES,
  type Scope,
  TOP_URLS,
  columnsOf,
  countOf,
  countQuery,
  hasActive,
  pagesQuery,
  shownMeasure,
  withFilters,
} from "../../queries";

/** Name of the table in the address of the page. */
const PANEL = "pages";
/** Period whose views are compared with those of the period before. */
export const GROWTH = { from: "-30m", to: "now", versus: "usual:previous" };
/**
 * Number of pages among which the growing ones and the longest read ones are found. A page that grows much is also read
 * much.
 */
const CANDIDATES = 200;
/** Most points of all curves together, and their interval for a list that is chosen from candidates. */
const MAX_POINTS = 40_000;
const CANDIDATES_MS = 10_000;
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

/** Returns the query `urls` for the pages of the chosen order, and those for the details of its rows. */
export function topPageQueries(scope: Scope): Queries {
  const { site, range, measure } = scope;
  const order = orderOf(scope);
  const count = countOf(scope);
  const urls = {
    top: pagesQuery(scope, columnsOf(scope), TOP_URLS),
    now: { ...pagesQuery(scope, ["active"], TOP_URLS, "active"), ...LAST_MINUTES },
    rising: { ...pagesQuery(scope, [count], CANDIDATES, count), ...GROWTH },
    longest: pagesQuery(scope, columnsOf(scope), CANDIDATES, count),
  }[order];
  const pages = { ...countQuery(scope), groupBy: pageColumns(scope), limit: site === "*" ? MORE_VALUES : CANDIDATES };
  const listed = withFilters(pages, { dimension: "url", rowsOf: { query: "urls" } });
  const queries: Queries = { urls };
  if (hasActive(scope)) queries["urlActive"] = { ...listed, ...LAST_MINUTES, measures: ["active"] };
  // These orders choose pages by recent events, so the numbers of the range are a query of their own.
  if (order === "now" || order === "rising") queries["urlNumbers"] = { ...listed, measures: columnsOf(scope) };
  const steps = { granularity: range.granularity, measures: [measure], isLate: true };
  if (urls.limit === TOP_URLS) return { ...queries, urlSteps: { ...listed, ...steps } };
  // The curves of all candidates would be too many for a year, so only the likeliest get one.
  if (order === "longest") queries["byTime"] = { ...listed, measures: [shownMeasure(TIME_SPENT, scope)] };
  const first = Math.ceil(MAX_POINTS / Math.max(1, range.seconds / STEP_SECONDS[range.granularity]));
  const rowsOf = { query: order === "longest" ? "byTime" : "urls", first };
  return {
    ...queries,
    urlSteps: withFilters({ ...pages, ...steps, everyMs: CANDIDATES_MS }, { dimension: "url", rowsOf }),
  };
}

/** Returns the rows of the chosen pages, the first one first. */
export function orderedPages(scope: Scope, { urls }: Answers): Entry[] {
  const order = orderOf(scope);
  // Pages with events of other kinds have rows, too.
  if (order === "top")
    return entries(urls).filter((row) =>
      isAdditive(scope.measure) ? number(row[scope.measure]) : number(row[scope.measure]) !== null,
    );
  if (order === "now") return entries(urls).filter((row) => number(row["active"]));
  const count = countOf(scope);
  const isListed = (row: Entry) =>
    order === "rising" ? isRising(row, count) : (number(row[count]) ?? 0) >= ENOUGH_VIEWS && sizeOf(scope, row) > 0;
  return entries(urls)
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
  return now === null ? null : now - (number(row?.[`usual.${count}`]) ?? 0);
}

export function isRising(row: Entry, count: string): boolean {
  return row[`verdict.${count}`] === "better";
}
