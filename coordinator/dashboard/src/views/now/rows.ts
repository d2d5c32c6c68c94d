// Pages in the order of their readers of this moment.

import { type Entry, entries, groupRows, number, sum, text } from "../../answers/answer";
import type { Answers, Queries } from "../../live";
import { BYLINE, type Byline, type Page, byPage, keyOf, pageColumns, pageOf, readByline } from "../../queries/pages";
import { isReturn, withReturns } from "../../queries/returns";
import { type Standing, readStanding, versusUsual } from "../../queries/usual";
import { perCount } from "../../text/measures";
import { type Scope, countOf, countQuery, filtersOf, hasActive, withFilters } from "../../queries";
import { readingMeasure } from "../../state/schema";

/** Number of pages among which the stories are found. */
const PAGES = 200;
/** Rows of the sources. Without a filter by the listed pages, they share the pass of the list. */
const ORIGINS = 1_000;
/** Events without visits have only a source of their own. */
export const ORIGIN = ["visit_source", "source"];
const FROM_HOMEPAGE = { previous_url: ["/"] };

export interface PageNow extends Page, Byline {
  /** Visitors of the last five minutes whose latest page this is. */
  readers: number;
  /** Views of the last half hour, and the mean of their reading time. */
  views: number;
  readingMs: number | null;
  /** Empty for direct visits. */
  source: string | undefined;
  /** True if the homepage sent more views than any source did by another way. */
  isFromHomepage: boolean;
  standing: Standing | undefined;
  /** True for a story that is too old for a verdict in this list. */
  isOlder: boolean;
}

export function pageQueries(scope: Scope): Queries {
  const { schema } = scope;
  const recent = { ...countQuery(scope), groupBy: pageColumns(scope), limit: PAGES };
  const measures = [...new Set([countOf(scope), ...["engaged_ms"].filter((name) => schema.measures.has(name))])];
  const viewed = { ...recent, measures, groupBy: pageColumns(scope, BYLINE) };
  const sources = ORIGIN.filter((name) => schema.dimensions.includes(name));
  const origins = withReturns({ ...recent, groupBy: [...recent.groupBy, ...sources], limit: ORIGINS }, schema);
  return {
    // Events may have no visitors, so the most viewed pages are candidates, too.
    viewed,
    ...(hasActive(scope) && { read: { ...viewed, measures: [readingMeasure(schema), ...measures] } }),
    origins,
    ...(schema.dimensions.includes("previous_url") && {
      fromHomepage: withFilters(origins, ...filtersOf(FROM_HOMEPAGE)),
    }),
    ...(schema.dimensions.includes("published_at") && { verdicts: versusUsual(recent, "usual:age") }),
  };
}

/** Returns the pages with readers, and after them the others of the last half hour. */
export function pagesNow(answers: Answers, scope: Scope): PageNow[] {
  const count = countOf(scope);
  const fromHomepage = groupRows(entries(answers["fromHomepage"]), keyOf);
  const origins = groupRows(entries(answers["origins"]), keyOf);
  const verdicts = byPage(answers["verdicts"]);
  return [...new Map([...byPage(answers["viewed"]), ...byPage(answers["read"])])]
    .map(([key, row]) => {
      return {
        ...pageOf(row),
        ...readByline(row),
        standing: readStanding(verdicts.get(key), count, "story.views"),
        isOlder: verdicts.get(key)?.[`reason.${count}`] === "old_story",
        readers: number(row[readingMeasure(scope.schema)]) ?? 0,
        views: number(row[count]) ?? 0,
        readingMs: perCount("engaged_ms", number(row["engaged_ms"]), number(row[count])),
        ...mainSource(origins.get(key) ?? [], fromHomepage.get(key) ?? [], count),
      };
    })
    .filter(({ readers, views }) => readers + views > 0)
    .sort((a, b) => b.readers - a.readers || b.views - a.views);
}

/** As in the view of a page, a click on the homepage counts for the homepage, and not for the source of its visit. */
function mainSource(all: Entry[], fromHomepage: Entry[], count: string): Pick<PageNow, "source" | "isFromHomepage"> {
  const deducted = fromHomepage.map((row) => ({ ...row, [count]: -Number(row[count]) }));
  const [source, views = 0] = rankedSources([...all, ...deducted], count)[0] ?? [];
  return { source, isFromHomepage: sum(fromHomepage, count) > Math.max(views, 0) };
}

/** Returns the sources of visits with their views, the largest first. */
export function rankedSources(rows: Entry[], count: string): [source: string, views: number][] {
  const sources = groupRows(rows, (row) => text(row, "visit_source") || (isReturn(row) ? "" : text(row, "source")));
  return [...sources].map(([source, rows]): [string, number] => [source, sum(rows, count)]).sort((a, b) => b[1] - a[1]);
}
