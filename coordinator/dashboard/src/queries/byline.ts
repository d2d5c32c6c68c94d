// Author, section and time of publication of a page.
//
// Owns: their query, and the rule that makes a page a story. Does not own: the comparison of stories (usual).

import type { Query } from "../live";
import { type Scope, countOf } from "./index";
import { type Entry, number, text } from "../answers/answer";
import { OTHER, publicationOf } from "../text/names";

const DIMENSIONS = ["published_at", "section", "author"];
/** Number of combinations that are read. A page has one for each author, and more after a correction. */
const VARIANTS = 50;

/** Page with a time of publication. */
export interface Story {
  url: string;
  /** Unix seconds. */
  published: number;
  /** Empty for none. */
  section: string;
}

export interface Byline {
  title: string;
  published: number | undefined;
  section: string;
  authors: string[];
}

/** Returns the query, if the schema has any of the dimensions. Filters of readers do not change who wrote a page. */
export function bylineQuery(scope: Scope, url: string): Record<string, Query> {
  const { site, range, schema } = scope;
  const groupBy = DIMENSIONS.filter((name) => schema.dimensions.includes(name));
  const filters = [{ dimension: "url", in: [url] }];
  return groupBy.length === 0
    ? {}
    : {
        byline: { site, from: range.from, to: range.to, measures: [countOf(scope)], groupBy, filters, limit: VARIANTS },
      };
}

/** Returns the most viewed value of each dimension, from the rows of one page. */
export function bylineOf(rows: Entry[], count: string): Byline {
  const first = (dimension: string) => mainValues(rows, dimension, count)[0] ?? "";
  return {
    title: first("title"),
    published: publicationOf(first("published_at")),
    section: first("section"),
    authors: mainValues(rows, "author", count),
  };
}

/**
 * Returns the values of a page, the most viewed first. Co-authors and tags have the same views; a name that was
 * corrected has fewer, and is left out.
 */
export function mainValues(rows: Entry[], dimension: string, count: string): string[] {
  const views = new Map<string, number>();
  for (const row of rows) {
    const value = text(row, dimension);
    if (value !== "" && value !== OTHER) views.set(value, (views.get(value) ?? 0) + (number(row[count]) ?? 0));
  }
  const most = Math.max(...views.values());
  return [...views]
    .filter(([, count]) => 2 * count > most || count === most)
    .sort((a, b) => b[1] - a[1])
    .map(([value]) => value);
}
