// Links that go up and down: the queries and the rule behind every arrow, in the table and in the overlay.

import type { Query } from "../../live";
import { ALL_URLS } from "../../queries";
import { exact } from "../../text/format";
import { type Answers, type PageScope, countsBy, isCapped, linkQueries } from "./queries";
import { BEFORE_RECENT, RECENT } from "./recent";
import { type Verdict, compareShares, sum } from "./verdicts";

const HOUR_BEFORE = { from: "-75m", to: BEFORE_RECENT };
const ENOUGH_CLICKS = 30;
const MAX_TITLES = 1_000;

export const ARROWS = { more: "▲ ", less: "▼ ", "": "" };
export const TREND_LEGEND = "▲ and ▼: a clearly larger or smaller share of the clicks than in the hour before.";

/** By the URL of the target. */
export type Trends = ReadonlyMap<string, Verdict>;

/** Returns the queries for the recent clicks of a page, and for those of the hour before. */
export function trendQueries(scope: PageScope): Record<string, Query> {
  const queries = linkQueries({ ...scope, ...RECENT }, ALL_URLS);
  const { "links.each": each, "links.titles": titles } = queries;
  return {
    ...queries,
    ...(each && { "links.before": { ...each, ...HOUR_BEFORE, measures: ["views"] } }),
    ...(titles && { "links.titles": { ...titles, from: HOUR_BEFORE.from, limit: MAX_TITLES } }),
  };
}

/** Returns undefined if the hour before had too few clicks, or if data is missing, which would look like a change. */
export function findTrends(page: string, answers: Answers): Trends | undefined {
  for (const name of ["links.each", "links.before"]) {
    const facts = answers[name]?.facts;
    if (!facts?.complete || facts.truncated || isCapped(page, answers[name])) return undefined;
  }
  const recent = countsBy(answers["links.each"], "url", "views");
  const before = countsBy(answers["links.before"], "url", "views");
  if (sum([...before.values()]) < ENOUGH_CLICKS) return undefined;
  const urls = [...new Set([...recent.keys(), ...before.keys()])];
  const verdicts = compareShares(urls.map((url) => ({ clicks: recent.get(url) ?? 0, earlier: before.get(url) ?? 0 })));
  return new Map(verdicts.map((verdict, index) => [urls[index] ?? "", verdict]));
}

export function explainTrend({ usual }: Verdict): string {
  return `With its share of the hour before, this page would have ${exact(Math.round(usual))}.`;
}
