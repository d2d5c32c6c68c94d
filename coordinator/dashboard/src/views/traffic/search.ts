// Search for pages by address or headline.
//
// Owns: the queries for headlines, and the merge of both kinds of matches.
// Does not own: the query by address (queries/index.ts).
//
// Filters of the cluster are case-sensitive, and all of them must hold. So the browser matches the headlines, and a
// further query fetches the numbers of the matching pages.

import type { Answer, Query } from "../../live";
import { type Entry, entries, number, text } from "../../answers/answer";
import { OTHER, linkOf } from "../../text/names";
import { type Scope, allUrlsQuery, hasTitles, isFound, titlesOf } from "../../queries";
import { keyOf, titlesByPage } from "./url-table";

type Answers = Record<string, Answer | undefined>;

/** Names of the answers of a search by headline. */
export const HEADLINE_ANSWERS = ["topHeadlines", "exactHeadlines", "headlinePages"] as const;
/** Maximum number of pages that match by headline only. Each is a value in a filter. */
export const MAX_HEADLINE_PAGES = 1_000;

export function searchesHeadlines({ schema }: Scope, search: string): boolean {
  return hasTitles(schema) && search.trim() !== "" && linkOf(search) === undefined;
}

/** Returns the query for the headlines of the most viewed pages. It is the same for every search. */
export function topHeadlinesQuery(scope: Scope): Query {
  return titlesOf(allUrlsQuery(scope, ""), scope);
}

/** Returns the query for headlines that contain the text as typed, which also reaches rarely viewed pages. */
export function exactHeadlinesQuery(scope: Scope, search: string): Query {
  const query = topHeadlinesQuery(scope);
  return { ...query, filters: [...(query.filters ?? []), { dimension: "title", contains: search.trim() }] } as Query;
}

/** Returns the query for the numbers of these pages, including their views under other headlines. */
export function headlinePagesQuery(scope: Scope, urls: string[]): Query {
  const query = allUrlsQuery(scope, "");
  return { ...query, filters: [...(query.filters ?? []), { dimension: "url", in: urls }] } as Query;
}

/** Removes differences of case, accents and apostrophes. */
function folded(text: string): string {
  return text
    .normalize("NFKD")
    .replaceAll(/[\u0300-\u036f]/g, "")
    .replaceAll(/[‘’]/g, "'")
    .toLowerCase();
}

/** Returns the rows whose headline contains all words of the search. */
export function matchingHeadlines(answers: Answers, scope: Scope, search: string): Entry[] {
  if (!searchesHeadlines(scope, search)) return [];
  const words = folded(search).trim().split(/\s+/);
  return [...entries(answers["topHeadlines"]), ...entries(answers["exactHeadlines"])].filter((row) => {
    const headline = folded(text(row, "title"));
    return headline !== OTHER && words.every((word) => headline.includes(word));
  });
}

/** Returns the URLs of the matches that the search by address does not find, the most viewed first. */
export function headlineUrls(matches: Entry[], search: string): string[] {
  return [...new Set(matches.map((row) => text(row, "url")))].filter((url) => !isFound(url, search));
}

export interface SearchResult {
  rows: Entry[];
  titles: Map<string, string>;
  /** True while an answer that may add rows is outstanding. */
  isPending: boolean;
  /** True if more headlines match than `rows` has. */
  isCut: boolean;
}

/** Returns the pages whose address or headline matches, in the order of the measure. */
export function searchResult(answers: Answers, scope: Scope, search: string): SearchResult {
  const matches = matchingHeadlines(answers, scope, search);
  const matchingKeys = new Set(matches.map(keyOf));
  const byAddress = entries(answers["allUrls"]).filter((row) => isFound(text(row, "url"), search));
  const byHeadline = entries(answers["headlinePages"]).filter(
    (row) => matchingKeys.has(keyOf(row)) && !isFound(text(row, "url"), search),
  );
  const size = (row: Entry) => number(row[scope.measure]) ?? 0;
  const rows = byHeadline.length === 0 ? byAddress : [...byAddress, ...byHeadline].sort((a, b) => size(b) - size(a));
  const titles = titlesByPage(answers["urlTitles"]);
  for (const row of matches) {
    if (!titles.has(keyOf(row))) titles.set(keyOf(row), text(row, "title"));
  }
  const awaitsHeadlines =
    searchesHeadlines(scope, search) && (!answers["topHeadlines"] || (matches.length > 0 && rows.length === 0));
  return {
    rows,
    titles,
    isPending: !answers["allUrls"] || awaitsHeadlines,
    isCut: headlineUrls(matches, search).length > MAX_HEADLINE_PAGES,
  };
}
