// Author, section and time of publication of a page.
//
// Owns: their query, and the rule that makes a page a story. Does not own: the comparison of stories (usual).

import type { Answer, Query } from "../../live";
import { type Scope, countOf } from "../traffic/queries";
import { entries, number, text } from "../../answers/answer";
import { OTHER, publicationOf } from "../../text/names";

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
  published: number | undefined;
  section: string;
  authors: string[];
}

/** Returns the query, if the schema has any of the dimensions. Filters of readers do not change who wrote a page. */
export function bylineQuery(scope: Scope, url: string): Record<string, Query> {
  const { site, range, schema } = scope;
  const groupBy = DIMENSIONS.filter((name) => schema.dimensions.includes(name));
  const filters = [{ dimension: "url", in: [url] }];
  return groupBy.length === 0 ? {} : { byline: { site, from: range.from, to: range.to, measures: [countOf(scope)], groupBy, filters, limit: VARIANTS } };
}

/** Returns the most viewed value of each dimension. */
export function bylineOf(answer: Answer | undefined, count: string): Byline {
  const rows = entries(answer).filter((row) => number(row[count]));
  const first = (dimension: string) => rows.map((row) => text(row, dimension)).find((value) => value !== "" && value !== OTHER) ?? "";
  // Co-authors have the same views. A name that was corrected has fewer.
  const named = rows.filter((row) => !["", OTHER].includes(text(row, "author")));
  const authors = named.filter((row) => 2 * (number(row[count]) ?? 0) > (number(named[0]?.[count]) ?? 0)).map((row) => text(row, "author"));
  return { published: publicationOf(first("published_at")), section: first("section"), authors: [...new Set(authors)] };
}
