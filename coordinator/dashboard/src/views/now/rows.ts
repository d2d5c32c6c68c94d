// Pages in the order of their readers of this moment.
//
// Owns: their queries and rows. Does not own: the table (stories.tsx), the verdicts (usual).

import { type Entry, entries, groupRows, number, sum, text } from "../../answers/answer";
import type { LiveState, Queries } from "../../live";
import { perCount } from "../../text/measures";
import { type Page, type Scope, countOf, filtersOf, hasActive, pageColumns } from "../../queries";
import { keyOf, pageOf } from "../traffic/url-table";
import { type Byline, bylineOf } from "../../queries/byline";

/** Number of pages among which the stories are found. */
const PAGES = 200;
/**
 * Rows of the details. They cover all pages, because a filter by the listed ones would reopen the stream whenever the
 * list changes.
 */
const DETAILS = 1_000;
/** Events without visits have only a source of their own. */
export const ORIGIN = ["visit_source", "source"];

export interface PageNow extends Page, Byline {
  /** Visitors of the last five minutes. */
  readers: number;
  /** Views of the last half hour, and the mean of their reading time. */
  views: number;
  readingMs: number | null;
  /** Empty for direct visits. */
  source: string | undefined;
}

/** Without `hasReaders`, views order the pages: events may have no visitors. */
export function pageQueries(scope: Scope, hasReaders: boolean): Queries {
  const { site, where, range, schema } = scope;
  const count = countOf(scope);
  const measures = hasActive(scope) && hasReaders ? ["active", count] : [count];
  const recent = { site, filters: filtersOf(where), from: range.from, to: range.to };
  const groupBy = (...names: string[]) => [
    ...pageColumns(scope),
    ...names.filter((name) => schema.dimensions.includes(name)),
  ];
  return {
    pages: {
      ...recent,
      measures: schema.measures.has("engaged_ms") ? [...new Set([...measures, "engaged_ms"])] : measures,
      groupBy: groupBy(),
      limit: PAGES,
    },
    bylines: { ...recent, measures, groupBy: groupBy("title", "published_at", "section", "author"), limit: DETAILS },
    origins: { ...recent, measures: [count], groupBy: groupBy(...ORIGIN), limit: DETAILS },
  };
}

/** Returns the pages with readers, and after them the others of the last half hour. */
export function pagesNow(answers: LiveState["answers"], count: string): PageNow[] {
  const bylines = groupRows(entries(answers["bylines"]), keyOf);
  const origins = groupRows(entries(answers["origins"]), keyOf);
  return entries(answers["pages"])
    .map((row) => ({
      ...pageOf(row),
      ...bylineOf(bylines.get(keyOf(row)) ?? [], count),
      readers: number(row["active"]) ?? 0,
      views: number(row[count]) ?? 0,
      readingMs: perCount("engaged_ms", number(row["engaged_ms"]), number(row[count])),
      source: rankedSources(origins.get(keyOf(row)) ?? [], count)[0]?.[0],
    }))
    .filter(({ readers, views }) => readers + views > 0)
    .sort((a, b) => b.readers - a.readers || b.views - a.views);
}

/** Returns the sources of visits with their views, the largest first. */
export function rankedSources(rows: Entry[], count: string): [source: string, views: number][] {
  const sources = groupRows(rows, (row) => ORIGIN.map((name) => text(row, name)).find(Boolean) ?? "");
  return [...sources].map(([source, rows]): [string, number] => [source, sum(rows, count)]).sort((a, b) => b[1] - a[1]);
}
