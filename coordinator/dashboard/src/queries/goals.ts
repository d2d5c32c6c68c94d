// Conversions in any view: what the filters of the dashboard mean for them.

import type { Answer, Query } from "../live";
import { IS_SHARED_PAGE } from "../live/token";
import { ALL_URLS, type Scope, filtersOf } from "./index";
import { PANEL_MS } from "./usual";
import type { Schema } from "../state/schema";

/** Dimension with the page that a conversion is credited to. */
export type Credit = "visit_story" | "visit_entry" | "recent_story";

/** With the prefix, these names also hold in a schema that has its own `conversions`. */
export const CONVERSIONS = "goal.conversions";
export const CONVERTING = "goal.converting_visitors";
export const REACHED = "goal.reached_visitors";
export const RATE = "goal.conversion_rate";
export const REVENUE = "goal.revenue";

/** Filters that select the credited pages, and not the page of the conversion. */
const OF_STORY = ["url", "title", "author", "section", "tag", "story_length", "story_age", "published_on"];
/** Filters that describe the link to one page. At a conversion, that link is from the checkout. */
const OF_LINK = [
  "channel",
  "referrer",
  "referrer_url",
  "previous_url",
  "published_at",
  "link_place",
  "request",
  "status",
];
const OF_VISIT = new Map([
  ["source", "visit_source"],
  ["campaign", "visit_campaign"],
]);

/** Returns the field that a filter of the dashboard means for conversions, or undefined if it means none. */
function goalField(dimension: string, credit: Credit | undefined, schema: Schema): string | undefined {
  if (OF_STORY.includes(dimension)) return credit && (dimension === "url" ? credit : `${credit}.${dimension}`);
  if (dimension === "channel" && schema.dimensions.includes("visit_channel")) return "visit_channel";
  // A link does not tell the cities of buyers.
  if (IS_SHARED_PAGE && dimension === "city") return undefined;
  return OF_LINK.includes(dimension) ? undefined : (OF_VISIT.get(dimension) ?? dimension);
}

export function selectsPages(where: Scope["where"]): boolean {
  return filtersOf(where).some(({ dimension }) => OF_STORY.includes(dimension));
}

/** Returns the dimensions whose filters mean nothing for conversions. */
export function ignoredFilters({ where, schema }: Scope, credit: Credit | undefined): string[] {
  return filtersOf(where).flatMap(({ dimension }) => (goalField(dimension, credit, schema) ? [] : dimension));
}

/** Returns the query for the conversions of a goal, or without an id those of the site's first one. */
export function conversionsQuery(
  { site, range, where, schema }: Scope,
  credit: Credit | undefined,
  id?: string,
): Query {
  const filters = filtersOf(id === undefined ? { "goal.position": ["1"] } : { "goal.id": [id] });
  for (const filter of filtersOf(where)) {
    const dimension = goalField(filter.dimension, credit, schema);
    if (dimension !== undefined) filters.push({ ...filter, dimension });
  }
  return { site, from: range.from, to: range.to, filters, measures: [CONVERSIONS] };
}

export function siteCredit({ lacksStories }: Schema): Credit {
  return lacksStories ? "visit_entry" : "visit_story";
}

/** Returns the query for the revenue of conversions. Events have their currency also if the schema lacks it. */
export function revenueQuery({ groupBy = [], limit = 0, ...table }: Query, { dimensions }: Schema): Query {
  const currency = dimensions.includes("currency") ? "currency" : "more.currency";
  return {
    ...table,
    measures: [REVENUE],
    groupBy: [...groupBy.slice(0, groupBy[0] === "site" ? 2 : 1), currency],
    limit: Math.max(limit, ALL_URLS),
    isOptional: true,
  };
}

/** Returns the query for the site's goal beside other numbers, if it can follow their filters. */
export function siteGoalQuery(scope: Scope, credit = siteCredit(scope.schema)): Query | undefined {
  const { audience, schema } = scope;
  if (IS_SHARED_PAGE || audience === "bots" || !schema.dimensions.includes(credit)) return undefined;
  if (ignoredFilters(scope, credit).length > 0) return undefined;
  return { ...conversionsQuery(scope, credit), everyMs: PANEL_MS, isOptional: true };
}

/** Returns the name of the goal that an answer counts. Undefined if the site has no goal. */
export function goalName(answer: Answer | undefined): string | undefined {
  return answer?.facts?.goal || undefined;
}
