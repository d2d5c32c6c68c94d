// Headlines, authors, sections and tags of the pages that conversions are credited to. They come from the views of
// these pages.

import { groupRows, number, text } from "../../answers/answer";
import { own } from "../../data/own";
import type { Filters } from "../../state/address";
import { dateAfter, dateOf } from "../../state/zone";
import { type Scope, countOf, filtersOf } from "../../queries";
import { type Byline, bylineOf, mainValues } from "../../queries/byline";
import { type Ask, storedRows } from "../../queries/asking";

const DIMENSIONS = ["title", "published_at", "section", "author", "tag"];
/** Days and pages of one query. A page has a row for each pair of an author and a tag. */
const DAYS = 7;
const PAGES = 40;
const MAX_ROWS = 10_000;

export interface TaggedByline extends Byline {
  tags: string[];
}

/** A page whose views are not stored has no byline. */
export type Bylines = ReadonlyMap<string, TaggedByline | undefined>;

/** Goes back week by week until each page has had views. One query for a year would read all its events. */
export async function loadBylines(
  ask: Ask,
  scope: Pick<Scope, "site" | "range" | "schema" | "audience">,
  urls: string[],
  now: number,
): Promise<Bylines> {
  const { site, range, schema } = scope;
  const count = countOf(scope);
  const groupBy = ["url", ...DIMENSIONS.filter((name) => schema.dimensions.includes(name))];
  const bylines = new Map<string, TaggedByline | undefined>(urls.map((url) => [url, undefined]));
  const missing = new Set(urls);
  // A visit may have begun before the range.
  const first = dateAfter(dateOf(range.start ?? now - range.seconds), -1);
  for (
    let to = dateAfter(dateOf(range.end === undefined ? now : range.end - 1), 1);
    to > first && missing.size > 0;
    to = dateAfter(to, -DAYS)
  ) {
    const [, from = first] = [first, dateAfter(to, -DAYS)].sort();
    const week = { site, from, to, measures: [count], limit: MAX_ROWS };
    const pages = storedRows(await ask({ ...week, groupBy: ["url"], filters: filtersOf({ url: [...missing] }) })) ?? [];
    const viewed = pages.filter((row) => number(row[count])).map((row) => text(row, "url"));
    while (viewed.length > 0) {
      const details =
        storedRows(await ask({ ...week, groupBy, filters: filtersOf({ url: viewed.splice(0, PAGES) }) })) ?? [];
      for (const [url, rows] of groupRows(details, (row) => text(row, "url"))) {
        bylines.set(url, { ...bylineOf(rows, count), tags: mainValues(rows, "tag", count) });
        missing.delete(url);
      }
    }
  }
  return bylines;
}

/** Returns the values of a page. A page without any has the empty one, as in filters. */
export function storyValues(url: string, { title, section, authors, tags }: TaggedByline, dimension: string): string[] {
  const values = own({ url: [url], title: [title], section: [section], author: authors, tag: tags }, dimension) ?? [];
  return values.length > 0 ? values : [""];
}

export function matchingStories(bylines: Bylines, where: Filters): string[] {
  const filters = Object.entries(where);
  const matching = [...bylines].filter(
    ([url, byline]) =>
      byline &&
      filters.every(([dimension, wanted]) =>
        storyValues(url, byline, dimension).some((value) => wanted.includes(value)),
      ),
  );
  return matching.map(([url]) => url).sort();
}
