// Orders of the table of top pages: by the numbers of the range, by growth, by the reading time, or old stories alone.

import { type Entry, entries, number } from "../../answers/answer";
import { mixesCurrencies } from "../../answers/money";
import type { Answers, Queries } from "../../live";
import { hidesMinutes } from "../../queries/few-readers";
import { METADATA, pageColumns } from "../../queries/pages";
import { withPanel } from "../../state/address";
import { STEP_SECONDS } from "../../state/ranges";
import { STORY_AGE, isAdditive, isDerived } from "../../state/schema";
import { perCount } from "../../text/measures";
import { OTHER } from "../../text/names";
import {
  MORE_VALUES,
  type Scope,
  TOP_URLS,
  columnsOf,
  countOf,
  countQuery,
  hasActive,
  pagesQuery,
  readingQuery,
  shownMeasure,
  withFilters,
} from "../../queries";
import { hasSeveral } from "../../state/groups";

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
/** Number of views from which the reading time is that of a page, and not of a few readers. */
const ENOUGH_VIEWS = 10;
/** Measure of the time that readers spend on a page. */
const TIME_SPENT = "engaged_ms";

export type PageOrder = "top" | "rising" | "longest" | "evergreen";

export const ORDER_TITLES: Record<PageOrder, { title: string; hint: string }> = {
  top: { title: "Top pages", hint: "Pages in the order of the number that the chart shows" },
  rising: {
    title: "Rising",
    hint: "Pages that gained the most views in the last 30 minutes, compared with the 30 minutes before",
  },
  longest: {
    title: "Longest read",
    hint: `Pages with the longest reading time, of those with at least ${ENOUGH_VIEWS} views`,
  },
  evergreen: { title: "Evergreen", hint: "Stories with the most views after their first 30 days" },
};

/** Returns the orders to choose from. A range in the past has only its own numbers. */
export function ordersOf(scope: Pick<Scope, "schema" | "audience" | "range" | "where">): PageOrder[] {
  const orders: PageOrder[] = ["top"];
  if (scope.range.end === undefined && !hidesMinutes(scope.where)) orders.push("rising");
  if (scope.audience === "people" && scope.schema.measures.has(TIME_SPENT)) orders.push("longest");
  if (scope.audience === "people" && isDerived(scope.schema, STORY_AGE) && !scope.schema.lacksStories)
    orders.push("evergreen");
  return orders;
}

export function orderOf(scope: Pick<Scope, "schema" | "audience" | "panels" | "range" | "where">): PageOrder {
  return ordersOf(scope).find((order) => order === scope.panels[PANEL]) ?? "top";
}

/** Returns the change of the address that chooses an order. */
export function withOrder(order: PageOrder) {
  return withPanel(PANEL, order === "top" ? "" : order);
}

/** Returns the settings for the top pages of the period that the user has chosen as the comparison. */
export function earlierScope(scope: Scope): Scope | undefined {
  return scope.range.beside && { ...scope, range: scope.range.beside, panels: {} };
}

/** Returns the settings for the numbers in the table. Those of an evergreen story leave out its first 30 days. */
function tableScope(scope: Scope): Scope {
  if (orderOf(scope) !== "evergreen") return scope;
  // As a second condition, it leaves a filter by age in effect.
  const younger = ["", OTHER, "first_day", "first_week", "first_month"];
  return {
    ...scope,
    where: { ...scope.where, [`${STORY_AGE}!`]: [...younger, ...(scope.where[`${STORY_AGE}!`] ?? [])] },
  };
}

/** Returns the query `urls` for the pages of the chosen order, and those for the details of its rows. */
export function topPageQueries(ofView: Scope): Queries {
  const scope = tableScope(ofView);
  const { site, range, measure } = scope;
  const order = orderOf(scope);
  const count = countOf(scope);
  const urls = {
    top: pagesQuery(scope, columnsOf(scope), TOP_URLS),
    rising: { ...pagesQuery(scope, [count], CANDIDATES, count), ...GROWTH },
    longest: pagesQuery(scope, columnsOf(scope), CANDIDATES, count),
    evergreen: pagesQuery(scope, columnsOf(scope), TOP_URLS, count),
  }[order];
  const pages = {
    ...countQuery(scope),
    groupBy: pageColumns(scope),
    limit: hasSeveral(site) ? MORE_VALUES : CANDIDATES,
  };
  const listed = withFilters(pages, { dimension: "url", rowsOf: { query: "urls" } });
  const groupBy = pageColumns(scope, METADATA);
  const queries: Queries = { urls: { ...urls, groupBy } };
  // This order chooses pages by recent events, so the numbers of the range are a query of their own.
  if (order === "rising") queries["urlNumbers"] = { ...listed, measures: columnsOf(scope) };
  const earlier = earlierScope(scope);
  // Two lists side by side have no room for details.
  if (earlier) return { ...queries, earlierUrls: { ...pagesQuery(earlier, columnsOf(scope), TOP_URLS), groupBy } };
  if (hasActive(scope)) queries["urlActive"] = { ...listed, ...readingQuery(scope), filters: listed.filters ?? [] };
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
      isAdditive(scope.measure)
        ? number(row[scope.measure]) || mixesCurrencies(row, scope.measure)
        : number(row[scope.measure]) !== null,
    );
  const count = countOf(scope);
  if (order === "evergreen") return entries(urls).filter((row) => number(row[count]));
  const isListed = (row: Entry) =>
    order === "rising" ? isRising(row, count) : (number(row[count]) ?? 0) >= ENOUGH_VIEWS && sizeOf(scope, row) > 0;
  return entries(urls)
    .filter(isListed)
    .toSorted((a, b) => sizeOf(scope, b) - sizeOf(scope, a))
    .slice(0, TOP_URLS);
}

/** Returns the measure that the pages are ordered by, or the count for the other orders. */
export function leadingMeasure(scope: Scope): string {
  const order = orderOf(scope);
  return order === "longest" ? TIME_SPENT : order === "top" ? scope.measure : countOf(scope);
}

/** Returns the number that the pages are ordered by. */
export function sizeOf(scope: Scope, row: Entry): number {
  const count = countOf(scope);
  const sizes: Record<PageOrder, () => number | null> = {
    top: () => number(row[scope.measure]),
    rising: () => gainOf(row, count),
    longest: () => perCount(TIME_SPENT, number(row[TIME_SPENT]), number(row[count])),
    evergreen: () => number(row[count]),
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
