// Queries about the links of a page.
//
// Owns: the queries, and the rows that follow from their answers. Does not own: the judgement of links (verdicts.ts).
//
// A click is a view whose previous page is this one.

import type { Answer, Query } from "../../live";
import { MORE_VALUES, type Scope, filtersOf, hasTitles, titlesOf } from "../../queries";
import { titlesByPage } from "../traffic/url-table";
import { entries, figure, number, text } from "../../answers/answer";
import type { Filters } from "../../state/address";
import type { Schema } from "../../state/schema";

/**
 * Dimensions that stay the same when a reader follows a link. A source or a section belongs to one of the two pages
 * only.
 */
const OF_READERS = [
  "device",
  "browser",
  "os",
  "country",
  "subdivision",
  "city",
  "reader",
  "visitor_type",
  "loyalty",
  "visit_entry",
  "visit_source",
  "visit_campaign",
];

export interface PageScope {
  site: string;
  /** Page with the links. */
  url: string;
  where: Filters;
  schema: Schema;
}

export interface LinkScope extends PageScope {
  from: string;
  to: string;
}

export interface FollowedLink {
  url: string;
  title: string | undefined;
  clicks: number;
  /** Share of the page's readers who followed the link; null if readers are not told apart. */
  share: number | null;
}

export type Answers = Record<string, Answer | undefined>;

export function hasLinks({ dimensions, measures }: Schema, site: string): boolean {
  return site !== "*" && dimensions.includes("previous_url") && measures.has("views");
}

/** Returns the filters that select readers, and not pages or sources. */
export function readerFilters(where: Filters): Filters {
  return Object.fromEntries(Object.entries(where).filter(([dimension]) => OF_READERS.includes(dimension)));
}

/** Returns the queries for the page's readers, all its clicks, and its most followed links. */
export function linkQueries({ site, url, where, schema, from, to }: LinkScope, limit: number): Record<string, Query> {
  const measures = schema.measures.has("visitors") ? ["views", "visitors"] : ["views"];
  const query = (dimension: string) => ({
    site,
    from,
    to,
    granularity: "all",
    measures,
    filters: filtersOf({ ...readerFilters(where), [dimension]: [url] }),
  });
  const links = { ...query("previous_url"), groupBy: ["url"], limit };
  return {
    "links.page": query("url"),
    "links.all": query("previous_url"),
    "links.each": links,
    ...(hasTitles(schema) && {
      "links.titles": { ...links, measures: ["views"], groupBy: ["url", "title"], limit: 2 * limit },
    }),
  };
}

/** Returns only the queries for the table of links. Each filter on the previous page reads all events of the range. */
export function nextPageQueries(scope: LinkScope, limit: number): Record<string, Query> {
  const { "links.all": _all, "links.titles": _titles, ...queries } = linkQueries(scope, limit);
  return queries;
}

/** Returns the query for the titles of the pages in that table. */
export function linkTitlesQuery(scope: Scope, urls: string[]): Record<string, Query> {
  const { site, range, schema } = scope;
  const pages = { site, from: range.from, to: range.to, filters: filtersOf({ url: urls }), limit: MORE_VALUES };
  return hasTitles(schema) && urls.length > 0 ? { "links.titles": titlesOf(pages, scope) } : {};
}

export function followedLinks(answers: Answers): FollowedLink[] {
  const titles = titlesByPage(answers["links.titles"]);
  return entries(answers["links.each"])
    .map((row) => {
      const url = text(row, "url");
      return {
        url,
        title: titles.get(url),
        clicks: number(row["views"]) ?? 0,
        share: shareOfReaders(number(row["visitors"]), answers),
      };
    })
    .filter(({ clicks }) => clicks > 0);
}

/** Returns a measure by the values of a dimension, without zeros. */
export function countsBy(answer: Answer | undefined, dimension: string, measure: string): Map<string, number> {
  const counts = entries(answer).map((row) => [text(row, dimension), number(row[measure]) ?? 0] as const);
  return new Map(counts.filter(([, count]) => count > 0));
}

/** Returns a share of at most 1: readers who left the page before the range began may click within it. */
export function shareOfReaders(readers: number | null, answers: Answers): number | null {
  const all = figure(answers["links.page"], "visitors");
  return readers && all ? Math.min(1, readers / all) : null;
}

/**
 * Returns true if the site had too many previous pages to count each, so that clicks from this one may be missing. The
 * shortest address never is.
 */
export function isCapped(url: string, answer: Answer | undefined): boolean {
  return url !== "/" && (answer?.facts?.capped.includes("previous_url") ?? false);
}

export const CAPPED =
  "Readers came from too many pages to count each. Clicks from pages with long addresses may be missing.";
