// The last minutes of a page: their range, and the stories that rise in them.

import type { Answers, Queries } from "../../live";
import { pageColumns, readTitle } from "../../queries/pages";
import { GROWTH, isRising } from "../traffic/page-orders";
import { filtersOf } from "../../queries";
import { entries, number, text } from "../../answers/answer";
import { clock } from "../../text/format";
import { isOwnPath } from "../../text/names";
import { type PageScope, readerFilters } from "./queries";

const RECENT_SECONDS = 15 * 60;
const BUCKET_SECONDS = 5 * 60;
/** Number of pages among which the rising ones are found. */
const CANDIDATES = 200;
const MAX_RISING = 8;
/** A story that has stopped rising stays listed while it is among this many most viewed pages, with enough views. */
const POPULAR = 5;
const ENOUGH_VIEWS = 20;
const CHECKOUT = /\/(thanks|thank-you|checkout|cart)([/.?]|$)/;

export const RECENT = { from: `-${RECENT_SECONDS}s`, to: "now" };

/** Returns the beginning of the recent range in words. Queries round it down to five minutes. */
export function since(): string {
  const from = Date.now() / 1_000 - RECENT_SECONDS;
  return `since ${clock(from - (from % BUCKET_SECONDS))}`;
}

export interface RisingStory {
  url: string;
  title: string | undefined;
  /** Views of the last 30 minutes. */
  views: number;
}

/** Returns the queries for pages that gain readers, apart from those who come from `url`. */
export function risingQueries({ site, url, where, schema }: PageScope): Queries {
  const filters = [
    ...filtersOf(readerFilters(where)),
    ...["url", "previous_url"].map((dimension) => ({ dimension, notIn: [url] })),
  ];
  const groupBy = pageColumns({ site, schema }, ["title", "published_at"]);
  return { rising: { site, filters, ...GROWTH, measures: ["views"], groupBy, limit: CANDIDATES } };
}

/** Returns the pages that gain readers or have the most, of those that are not linked. */
export function risingStories(answers: Answers, isLinked: (url: string) => boolean): RisingStory[] {
  const rows = entries(answers["rising"]);
  // No editor would link to a checkout. A site without times of publication has only the address to tell one.
  const hasStories = rows.some((row) => row["url.published_at"]);
  return rows
    .filter((row, rank) => isRising(row, "views") || (rank < POPULAR && (number(row["views"]) ?? 0) >= ENOUGH_VIEWS))
    .filter((row) => text(row, "url") !== "/" && isOwnPath(text(row, "url")) && !isLinked(text(row, "url")))
    .filter((row) => (hasStories ? row["url.published_at"] : !CHECKOUT.test(text(row, "url"))))
    .slice(0, MAX_RISING)
    .map((row) => ({ url: text(row, "url"), title: readTitle(row), views: number(row["views"]) ?? 0 }));
}
