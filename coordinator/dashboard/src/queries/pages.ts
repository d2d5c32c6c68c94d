// Pages in queries and rows, with their headlines, authors, sections and times of publication.

import { type Entry, entries, text } from "../answers/answer";
import type { Answer } from "../live";
import type { Schema } from "../state/schema";
import { publicationDay, publicationOf } from "../text/names";
import { hasSeveral } from "../state/groups";

export const TITLE = "url.title";
export const BYLINE = ["title", "author", "section", "published_at"];
export const METADATA = [...BYLINE, "tag", "story_length"];

export interface Page {
  /** Empty for the site of the address. */
  site: string;
  url: string;
}

export interface Byline {
  title: string;
  /** Unix seconds. Only stories have it. */
  published: number | undefined;
  /** The day in words, if the story states no time. */
  day?: string | undefined;
  section: string;
  authors: string[];
}

/** Returns the columns that identify a page, and those of its facts that the schema has. Sites can share a URL. */
export function pageColumns(
  { site, schema }: { site: string; schema: Schema },
  facts: string[] = [],
  page = "url",
): string[] {
  const known = facts.filter((fact) => schema.dimensions.includes(fact));
  return [...(hasSeveral(site) ? ["site"] : []), page, ...known.map((fact) => `${page}.${fact}`)];
}

export function pageOf(row: Entry): Page {
  return { site: text(row, "site"), url: text(row, "url") };
}

/** Returns a text that identifies the page of a row. */
export function keyOf(row: Entry): string {
  return text(row, "site") + text(row, "url");
}

export function byPage(answer: Answer | undefined): Map<string, Entry> {
  return new Map(entries(answer).map((row) => [keyOf(row), row]));
}

/** Returns the headline of a row, unless another one of `listed` has it too. Only addresses tell such pages apart. */
export function readTitle(row: Entry, listed: Entry[] = []): string | undefined {
  const isShared = listed.some((other) => other !== row && other[TITLE] === row[TITLE]);
  return isShared ? undefined : text(row, TITLE) || undefined;
}

export function readByline(row: Entry, page = "url"): Byline {
  // As in CSV, a name with a comma is in quotes.
  const authors = text(row, `${page}.author`).matchAll(/"((?:[^"]|"")*)"|[^, ][^,]*/g);
  return {
    title: text(row, `${page}.title`),
    published: publicationOf(text(row, `${page}.published_at`)),
    day: publicationDay(text(row, `${page}.published_at`)),
    section: text(row, `${page}.section`),
    authors: [...authors].map(([plain, quoted]) => quoted?.replaceAll('""', '"') ?? plain),
  };
}
