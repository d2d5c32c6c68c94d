// Links that go up and down: the queries and the words behind every arrow, in the table and in the overlay.

import type { Queries } from "../../live";
import { ALL_URLS } from "../../queries";
import type { Standing } from "../../queries/usual";
import { exact } from "../../text/format";
import { type PageScope, linkQueries } from "./queries";
import { RECENT } from "./recent";

/** `mark` is the name that overlays know. */
const TRENDS = {
  better: { mark: "more", arrow: "▲ ", way: "up", word: "Rising", rank: 1 },
  weaker: { mark: "less", arrow: "▼ ", way: "down", word: "Falling", rank: -1 },
  usual: { mark: "", arrow: "", way: "level", word: "Steady", rank: 0 },
};
export const TREND_LEGEND = "▲ and ▼: a clearly larger or smaller share of the clicks than in the hour before.";

/** Returns the queries for the recent clicks of a page, against their shares of the hour before. */
export function trendQueries(scope: PageScope): Queries {
  const queries = linkQueries({ ...scope, ...RECENT }, ALL_URLS);
  const each = queries["links.each"];
  return { ...queries, "links.all": { ...each, groupBy: [] }, "links.each": { ...each, versus: "usual:share:1h" } };
}

export function trendSigns(trend: Standing | undefined) {
  return TRENDS[!trend || trend.verdict === "unclear" ? "usual" : trend.verdict];
}

export function explainTrend({ median }: Standing): string {
  return `With its share of the hour before, this page would have ${exact(median)}.`;
}
