// The last minutes of a page: their range, and the stories that rise in them.

import type { Query } from "../../live";
import { isRising } from "../traffic/page-orders";
import { filtersOf, hasTitles } from "../../queries";
import { titlesByPage } from "../traffic/url-table";
import { entries, number, text } from "../../answers/answer";
import { clock } from "../../text/format";
import { isOwnPath } from "../../text/names";
import { type Answers, type PageScope, readerFilters } from "./queries";

const RECENT_SECONDS = 15 * 60;
const BUCKET_SECONDS = 5 * 60;
/** Number of pages among which the rising ones are found. */
const CANDIDATES = 200;
const MAX_RISING = 8;
/** A story that has stopped rising stays listed while it is among this many most viewed pages, with enough views. */
const POPULAR = 5;
const ENOUGH_VIEWS = 20;

export const RECENT = { from: `-${RECENT_SECONDS}s`, to: "now" };
/** End of a range that adjoins the recent one. Queries round an end up to five minutes. */
export const BEFORE_RECENT = `-${RECENT_SECONDS + BUCKET_SECONDS}s`;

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
export function risingQueries({ site, url, where, schema }: PageScope): Record<string, Query> {
  const filters = [
    ...filtersOf(readerFilters(where)),
    ...["url", "previous_url"].map((dimension) => ({ dimension, notIn: [url] })),
  ];
  const pages = { site, filters, from: "-30m", to: "now", granularity: "all", measures: ["views"], limit: CANDIDATES };
  return {
    rising: { ...pages, groupBy: ["url"], versus: "30m" },
    ...(hasTitles(schema) && { "rising.titles": { ...pages, groupBy: ["url", "title"] } }),
  };
}

/** Returns the pages that gain readers or have the most, of those that are not linked. */
export function risingStories(answers: Answers, isLinked: (url: string) => boolean): RisingStory[] {
  const titles = titlesByPage(answers["rising.titles"]);
  return entries(answers["rising"])
    .filter((row, rank) => isRising(row, "views") || (rank < POPULAR && (number(row["views"]) ?? 0) >= ENOUGH_VIEWS))
    .filter((row) => text(row, "url") !== "/" && isOwnPath(text(row, "url")) && !isLinked(text(row, "url")))
    .slice(0, MAX_RISING)
    .map((row) => ({ url: text(row, "url"), title: titles.get(text(row, "url")), views: number(row["views"]) ?? 0 }));
}
