// Search for pages by address or headline.
//
// Filters of the cluster tell accents apart. So the browser also looks through the headlines of the most viewed pages.

import type { Answers, Filter, Queries, Query } from "../../live";
import { type Entry, entries, number, text } from "../../answers/answer";
import { sortRows } from "../../parts/lists/order";
import { METADATA, TITLE, byPage, keyOf, pageColumns } from "../../queries/pages";
import { linkOf, typedUrl } from "../../text/names";
import { linkedPage } from "../../text/typed-page";
import { ALL_URLS, type Scope, allColumns, countQuery, pagesQuery, withFilters } from "../../queries";

/** Most pages that are found by their headline beyond the most viewed ones. */
export const MAX_HEADLINE_PAGES = 1_000;
/** A query has a limited number of filters. The longest words select the most. */
const MAX_WORDS = 6;
/** With an interval of their own, the queries of a search change without a new start of the others. */
const SEARCHED = { everyMs: 2_000, isLate: true };

/** Returns the query for all pages whose address matches, up to the limit of a query. */
export function allUrlsQuery(scope: Scope, search: string): Query {
  const all = { ...pagesQuery(scope, allColumns(scope), ALL_URLS), groupBy: pageColumns(scope, METADATA) };
  return search.trim() === "" ? all : withFilters(all, addressFilter(scope, search));
}

export function addressFilter({ site }: Scope, search: string): Filter {
  const link = linkedPage(site, search);
  return { dimension: "url", ...(link ? { in: [link.url] } : { contains: typedUrl(search.trim()) }) };
}

/** Returns a filter for each word, or none if the search cannot be a headline. Apostrophes vary, so they end a word. */
export function headlineFilters({ site, schema }: Scope, search: string): Filter[] {
  if (linkOf(search, [site]) || !schema.dimensions.includes("title")) return [];
  const words = (search.match(/[^\s'‘’]+/g) ?? []).sort((a, b) => b.length - a.length);
  return words.slice(0, MAX_WORDS).map((containsAnyCase) => ({ dimension: "title", containsAnyCase }));
}

/** Returns the query for the most viewed pages, which typing does not repeat, and those that reach the others. */
export function searchQueries(scope: Scope, search: string): Queries {
  const allUrls = allUrlsQuery(scope, "");
  if (search.trim() === "") return { allUrls };
  const byAddress = { ...allUrlsQuery(scope, search), ...SEARCHED };
  const words = headlineFilters(scope, search);
  if (words.length === 0) return { allUrls, byAddress };
  const pages = { ...countQuery(scope), groupBy: pageColumns(scope), limit: MAX_HEADLINE_PAGES, ...SEARCHED };
  return {
    allUrls,
    byAddress,
    // An earlier headline finds its page, too.
    headlines: withFilters(pages, ...words),
    byHeadline: withFilters({ ...allUrls, ...SEARCHED }, { dimension: "url", rowsOf: { query: "headlines" } }),
  };
}

/** Returns true if an address matches. */
export function isFound(url: string, { site }: Scope, search: string): boolean {
  const link = linkedPage(site, search);
  return link ? url === link.url : url.includes(typedUrl(search.trim()));
}

/** Removes differences of case, accents and apostrophes. */
function folded(text: string): string {
  return text
    .normalize("NFKD")
    .replaceAll(/[\u0300-\u036f]/g, "")
    .replaceAll(/[‘’]/g, "'")
    .toLowerCase();
}

/** Returns the pages whose address matches, or whose headline has all words, in the order of the measure. */
export function foundPages(
  { allUrls, byAddress, headlines, byHeadline }: Answers,
  scope: Scope,
  search: string,
): Entry[] {
  if (search.trim() === "") return entries(allUrls);
  const words = folded(search).trim().split(/\s+/);
  const titled = byPage(headlines);
  const rows = [
    ...entries(allUrls).filter(
      (row) =>
        isFound(text(row, "url"), scope, search) || words.every((word) => folded(text(row, TITLE)).includes(word)),
    ),
    ...entries(byAddress),
    ...entries(byHeadline).filter((row) => titled.has(keyOf(row))),
  ];
  return sortRows(
    [...new Map(rows.map((row) => [keyOf(row), row])).values()],
    (row) => number(row[scope.measure]),
    "descending",
  );
}
