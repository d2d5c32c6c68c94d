// Queries about the links of a page.
//
// A click is a view whose previous page is this one.

import type { Answer, Answers } from "../../live";
import { filtersOf, withFilters } from "../../queries";
import { entries, figure, number, text } from "../../answers/answer";
import { pageColumns, readTitle } from "../../queries/pages";
import { type Standing, readStanding } from "../../queries/usual";
import type { Filters } from "../../state/address";
import { onlyFilters } from "../../state/readers";
import type { Schema } from "../../state/schema";
import { hasSeveral } from "../../state/groups";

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
  /** Clicks beside those that its share of the hour before would give. */
  trend: Standing | undefined;
}

export function hasLinks({ dimensions, measures }: Schema, site: string): boolean {
  return !hasSeveral(site) && dimensions.includes("previous_url") && measures.has("views");
}

/** Returns the filters that select readers, and not pages or sources. */
export function readerFilters(where: Filters): Filters {
  return onlyFilters(where, (dimension) => OF_READERS.includes(dimension));
}

/** Returns the queries for the page's readers, and for its most followed links. */
export function linkQueries(scope: LinkScope, limit: number) {
  const { site, url, where, schema, from, to } = scope;
  const measures = schema.measures.has("visitors") ? ["views", "visitors"] : ["views"];
  const readers = { site, from, to, measures, filters: filtersOf(readerFilters(where)) };
  const targets = { ...readers, groupBy: pageColumns(scope, ["title"]), limit };
  return {
    "links.page": withFilters(readers, { dimension: "url", in: [url] }),
    "links.each": withFilters(targets, { dimension: "previous_url", in: [url] }),
  };
}

/** Returns the links of a page that have clicks, or have lost them. */
export function followedLinks(page: string, answers: Answers): FollowedLink[] {
  const answer = answers["links.each"];
  return entries(answer)
    .map((row) => ({
      url: text(row, "url"),
      title: readTitle(row),
      clicks: number(row["views"]) ?? 0,
      share: shareOfReaders(number(row["visitors"]), answers),
      // Missing clicks would look like a change.
      trend: isCapped(page, answer) ? undefined : readStanding(row, "views"),
    }))
    .filter(({ clicks, trend }) => clicks > 0 || trend?.verdict === "weaker");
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
