// Goals of a site, and the queries that count their conversions.
//
// A goal is only a name for a selection of events. So it needs no setting, and reaches back as far as the events do.

import { METADATA, pageColumns } from "../../queries/pages";
import { WHY, canHaveUsual, versusUsual } from "../../queries/usual";
import type { Range } from "../../state/ranges";
import type { Queries, Query } from "../../live";
import {
  CONVERSIONS,
  CONVERTING,
  type Credit,
  RATE,
  REACHED,
  conversionsQuery,
  revenueQuery,
} from "../../queries/goals";
import { readableUrl } from "../../text/names";
import { ALL_URLS, type Scope, withAllRows, withFilters } from "../../queries";

export type Target = { kind: string } | { url: string };
export type Goal = Target & { id: string; name: string; steps?: Target[] };

export const MAX_NAME_CHARACTERS = 60;
/** Card that replaces the countries if none is known. */
export const STAND_IN = "devices";
/** Stories until the user opens, sorts or saves their list. Each needs its headline and its visitors. */
const FIRST_STORIES = 20;
/** Rows of any other table that have a rate until then. Their visitors cost far more than all conversions. */
const FIRST_RATES = 10;
/** Sources with the most views, which have a row also without a conversion. */
const LARGEST = 6;
const OF_CONVERSION = /^(visit_story|recent_story|visit_entry\.|more\.|(currency|link_url|kind)$)/;
const FUNNEL_MS = 10_000;
/** With an interval of its own, this query comes and goes without a new start of the others. */
const UNCONVERTED_MS = 6_000;
export const STEP = "goal.step";

export interface Question {
  scope: Scope;
  /** Undefined for the first goal of the site. */
  id: string | undefined;
  /** Undefined if the schema has neither dimension. */
  credit: Credit | undefined;
  /** Chosen dimension of each card of visits, by its name. */
  cards: Record<string, string>;
  /** Author, section and tag, the chosen one first. The card shows the first that any credited page has. */
  desks: string[];
  steps: Target[];
  hasAllStories: boolean;
  /** Names of the other tables that are opened or sorted. */
  opened: string[];
}

export function goalQueries({ scope, id, credit, cards, desks, steps, hasAllStories, opened }: Question): Queries {
  const { range, schema } = scope;
  const counts = { ...conversionsQuery(scope, credit, id), measures: [CONVERSIONS, CONVERTING] };
  const totals = schema.measures.has("visitors")
    ? { ...counts, measures: [...counts.measures, REACHED, RATE] }
    : counts;
  const series = { ...counts, measures: [CONVERSIONS], granularity: range.granularity };
  const tables: Queries = { totals };
  for (const [name, dimension] of Object.entries(cards)) {
    const fallbackFor = name === STAND_IN ? "who" : undefined;
    tables[name] = { ...totals, groupBy: [dimension], limit: ALL_URLS, fallbackFor };
  }
  if (credit) {
    const groupBy = pageColumns(scope, METADATA, credit);
    const stories = withFilters({ ...totals, groupBy }, { dimension: credit, notIn: [""] });
    tables["stories"] = hasAllStories ? withAllRows(stories) : { ...stories, limit: FIRST_STORIES };
    const uncredited = withFilters(counts, { dimension: credit, in: [""] });
    if (credit === "visit_entry") tables["noVisit"] = uncredited;
    else if (credit === "visit_story" && schema.dimensions.includes("visit_entry")) {
      tables["noStory"] = withFilters(uncredited, { dimension: "visit_entry", notIn: [""] });
      tables["noVisit"] = withFilters(uncredited, { dimension: "visit_entry", in: [""] });
    } else tables["noStory"] = uncredited;
    // The rate of other credits by author would need the authors of all visits.
    const credited = withFilters(credit === "visit_story" ? totals : counts, { dimension: credit, notIn: [""] });
    for (const [at, desk] of desks.entries())
      tables[desk] = { ...credited, groupBy: [`${credit}.${desk}`], limit: ALL_URLS, fallbackFor: desks[at - 1] };
  }
  const queries: Queries = { ...tables, series };
  for (const [name, query] of Object.entries(tables)) {
    queries[`${name}.revenue`] = revenueQuery(query, schema);
    if (name === "stories" || !query.groupBy || !query.measures?.includes(RATE)) continue;
    queries[name] = { ...query, measures: counts.measures };
    queries[`${name}.rates`] = opened.includes(name) ? query : { ...query, limit: FIRST_RATES };
  }
  const hasMeasures = ["views", "visitors"].every((name) => schema.measures.has(name));
  const largest = tables["origin"] && hasMeasures && largestQuery(tables["origin"], range);
  if (largest) queries["origin.largest"] = largest;
  if (steps.length > 0)
    queries[funnelName(steps)] = {
      ...counts,
      measures: ["visitors", "lost_visitors", "loss_rate"],
      groupBy: [STEP],
      limit: funnelLimit(steps),
      everyMs: FUNNEL_MS,
      isLate: true,
      isOptional: true,
    };
  if (range.compared)
    queries["ended"] = {
      ...counts,
      ...range.compared,
      measures: [CONVERSIONS],
      versus: range.versus,
      isOptional: true,
    };
  if (canHaveUsual(range)) {
    queries["usual"] = versusUsual(totals);
    queries["why"] = versusUsual({ ...counts, measures: [CONVERSIONS] }, WHY);
    queries["usual.revenue"] = versusUsual(revenueQuery(totals, schema));
    queries["usualSteps"] = isAddedUp(range)
      ? versusUsual(series, "usual:sum")
      : versusUsual({ ...series, fill: true });
  }
  return queries;
}

/** Returns true if the chart shows running sums. */
export function isAddedUp(range: Range): boolean {
  return range.granularity !== "1d";
}

/** Returns the query for the values of a card with the most views, unless a filter describes conversions only. */
function largestQuery(table: Query, range: Range): Query | undefined {
  const filters = (table.filters ?? []).filter(({ dimension }) => !dimension.startsWith("goal."));
  if (filters.some(({ dimension }) => OF_CONVERSION.test(dimension))) return undefined;
  // Visitors cost a pass over all events, which is too much for many days.
  const measures = range.granularity === "1d" ? ["views"] : ["views", "visitors"];
  return { ...table, filters, measures, limit: LARGEST, isOptional: true };
}

/** Adds the visitors of those largest sources that have no conversion, unless all of them have theirs. */
export function withUnconverted(queries: Queries, values: string[]): Queries {
  const largest = queries["origin.largest"];
  const [dimension] = largest?.groupBy ?? [];
  if (!largest || largest.measures.includes("visitors") || !dimension || values.length === 0) return queries;
  const visitors = { ...largest, measures: ["visitors"], everyMs: UNCONVERTED_MS, isLate: true };
  return { ...queries, "origin.unconverted": withFilters(visitors, { dimension, in: values }) };
}

/** Returns the name of a funnel's query. It changes with the steps, so that an edit gets a new answer. */
export function funnelName(steps: Target[]): string {
  return `funnel ${steps.map(targetKey)}`;
}

/**
 * Returns a limit that cuts no row, and is a hash of the steps. The query names only the goal, and the coordinator
 * shares the answer of equal queries until their next update. So other steps need another query.
 */
function funnelLimit(steps: Target[]): number {
  const hash = [...funnelName(steps)].reduce((hash, letter) => (hash * 31 + letter.charCodeAt(0)) % 9_973, 0);
  return steps.length + 1 + hash;
}

export function targetKey(target: Target): string {
  return "url" in target ? `page ${target.url}` : `event ${target.kind}`;
}

export function targetText(target: Target): string {
  return "url" in target ? readableUrl(target.url) : target.kind;
}
