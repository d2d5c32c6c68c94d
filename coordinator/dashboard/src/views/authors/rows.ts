// Rows of the table of authors or sections.
//
// Owns: their queries, their numbers and their order. Does not own: the table (index.tsx).

import type { Answer, Query } from "../../live";
import { type Scope, ALL_URLS, countOf, filtersOf, pageColumns } from "../../queries";
import { type Entry, entries, number, text, trend } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import { publicationOf, valueName } from "../../text/names";
import { sortRows } from "../../parts/lists/order";
import type { Direction } from "../../parts/lists/sort";

const MAX_ROWS = 2_000;

export interface Order {
  column: string;
  direction: Direction;
}

export function queriesOf(scope: Scope, dimension: string): Record<string, Query> {
  const { site, range, where, audience, schema } = scope;
  const count = countOf(scope);
  const ofPeople = ["visitors", "engaged_ms", "exit_rate"].filter(
    (name) => audience === "people" && schema.measures.has(name),
  );
  const filters = filtersOf(where, audience);
  const whole = { site, filters, from: range.from, to: range.to, measures: [count] };
  const publication = schema.dimensions.filter((name) => name === "published_at");
  const queries: Record<string, Query> = {
    totals: { ...whole, measures: [count, ...ofPeople], groupBy: [dimension], limit: MAX_ROWS },
    pages: {
      ...whole,
      filters: [...filters, { dimension, notIn: [""] }],
      groupBy: [dimension, ...pageColumns(scope), ...publication],
      limit: ALL_URLS,
    },
  };
  if (range.compared)
    queries["ended"] = { ...whole, ...range.compared, groupBy: [dimension], versus: range.versus, limit: ALL_URLS };
  return queries;
}

/** Returns true if any page has a time of publication. Otherwise each page counts as a story. */
export function hasPublications(pages: Answer | undefined): boolean {
  return entries(pages).some((row) => publicationOf(text(row, "published_at")) !== undefined);
}

/** Returns a row for each value with views. `from` and `to` are the bounds of the range, in Unix seconds. */
export function rowsOf(
  { totals, pages, ended }: Record<string, Answer | undefined>,
  dimension: string,
  count: string,
  from: number,
  to: number,
): Entry[] {
  const isDated = hasPublications(pages);
  const stories = new Map<string, { all: Set<string>; published: Set<string> }>();
  for (const row of entries(pages)) {
    const published = publicationOf(text(row, "published_at"));
    if (!number(row[count]) || (isDated && published === undefined)) continue;
    const value = text(row, dimension);
    const urls = stories.get(value) ?? { all: new Set(), published: new Set() };
    stories.set(value, urls);
    const url = text(row, "site") + text(row, "url");
    urls.all.add(url);
    if (published !== undefined && from <= published && published < to) urls.published.add(url);
  }
  const compared = new Map(entries(ifComplete(ended)).map((row) => [text(row, dimension), row]));
  return entries(totals)
    .filter((row) => text(row, dimension) !== "" && number(row[count]))
    .map((row) => {
      const value = text(row, dimension);
      const now = number(compared.get(value)?.[count]);
      const then = number(compared.get(value)?.[`versus.${count}`]);
      const time = number(row["engaged_ms"]) || null;
      return {
        ...row,
        stories: pages ? (stories.get(value)?.all.size ?? 0) : null,
        new_stories: pages ? (stories.get(value)?.published.size ?? 0) : null,
        engaged_ms: time,
        time_per_view_ms: time && time / (number(row[count]) ?? 1),
        change_rate: trend(now, then),
        compared: now,
        versus: then,
      };
    });
}

/** Sorts by a number or by the name. Rows without the number come last in both directions. */
export function sorted(rows: Entry[], { column, direction }: Order, dimension: string): Entry[] {
  return sortRows(
    rows,
    (row) => (column === dimension ? valueName(dimension, text(row, dimension)) : number(row[column])),
    direction,
  );
}
