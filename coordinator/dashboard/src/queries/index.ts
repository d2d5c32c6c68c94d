// Queries of all views with numbers.

import type { Filter, Queries, Query } from "../live";
import { IS_SHARED_PAGE } from "../live/token";
import { type Address, type Filters, isCode, parseCondition } from "../state/address";
import type { Range } from "../state/ranges";
import { type Schema, hasKinds, isAdHoc, mainMeasure, measuresOf, readingMeasure } from "../state/schema";
import { isPerCount } from "../text/measures";
import { hidesMinutes } from "./few-readers";
import { pageColumns } from "./pages";
import { type PanelChoice, canDivide, configuredDimensions, isOfLink, isWanted, substitutes } from "./panels";
import { withReturns } from "./returns";
import { canHaveUsual, versusUsual } from "./usual";

/** Number of rows of the table of URLs, and of the other tables. */
export const TOP_URLS = 10;
export const TOP_VALUES = 7;
/** Measure for events of all kinds. */
export const EVENTS = "count()";
/** Number of rows of a table that is opened completely. */
export const MORE_VALUES = 500;
/** Maximum number of rows of a query. */
export const ALL_URLS = 10_000;
const PERCENTILES = ["p50", "p95", "p99"];
export const LAST_MINUTES = { from: "-5m", to: "now" };

/** Settings that queries follow from. */
export interface Scope extends Pick<Address, "site" | "where" | "audience" | "panels"> {
  range: Range;
  schema: Schema;
  /** Measure of the chart and the tables. */
  measure: string;
  /** True in the view of a single page. */
  isPage?: boolean;
}

export function filtersOf(where: Filters, audience: Address["audience"] = "people"): Filter[] {
  const filters = Object.entries(where).flatMap(([condition, values]): Filter[] => {
    const { dimension, operator } = parseCondition(condition);
    if (operator === "*") return values.map((containsAnyCase) => ({ dimension, containsAnyCase }));
    return [{ dimension, [operator === "!" ? "notIn" : "in"]: spellings(dimension, values) }];
  });
  return audience === "bots"
    ? [...filters.filter(({ dimension }) => dimension !== "device"), { dimension: "device", in: ["bot"] }]
    : filters;
}

/** A screen has one row for `DE` and `de`, so its filter must select both. */
function spellings(dimension: string, values: readonly string[]): string[] {
  const codes = values.filter((value) => isCode(dimension, value));
  return [...new Set([...values, ...codes.flatMap(inAllCases)])];
}

function inAllCases(code: string): string[] {
  if (code === "") return [""];
  const first = code.charAt(0);
  return inAllCases(code.slice(1)).flatMap((rest) => [first.toUpperCase() + rest, first.toLowerCase() + rest]);
}

/** Returns the count that all views show: views of people, or requests of bots. */
export function countOf({ schema, audience }: Pick<Scope, "schema" | "audience">): string {
  return audience === "bots" ? "requests" : mainMeasure(schema);
}

/** Returns the measure of the address if it exists, or else the main one. Bots have requests only. */
export function measureOf(
  schema: Schema,
  { measure, audience, where }: Pick<Address, "measure" | "audience" | "where">,
): string {
  const main = countOf({ schema, audience });
  const isPossible = measuresOf(schema).includes(measure) && hasNumber(measure, where);
  return audience === "people" && isPossible ? measure : main;
}

/** Returns true if the measure has a number for what these filters select. */
export function hasNumber(measure: string, where: Filters): boolean {
  return filtersOf(where).every(({ dimension }) => canDivide(measure, dimension));
}

/** Returns the settings for tables of URLs, which do not have all measures. */
export function scopeOfUrls(scope: Scope): Scope {
  return canDivide(scope.measure, "url") ? scope : { ...scope, measure: countOf(scope) };
}

/** Returns the measures of the figures: the count, and those of people and their visits. */
export function figuresOf(scope: Pick<Scope, "schema" | "audience" | "measure" | "where" | "isPage">): string[] {
  const ofVisits = ["bounce_rate", scope.where["url"] ? "exit_rate" : "visit_duration_ms"].filter((name) =>
    hasNumber(name, scope.where),
  );
  const ofPage = scope.isPage ? ["read_depth"] : [];
  return unique(countOf(scope), ...ofPeople(scope, "visitors", "engaged_ms", ...ofPage, ...ofVisits), scope.measure);
}

/** Returns those of the measures that the schema has. Bots have none of them. */
function ofPeople({ schema, audience }: Pick<Scope, "schema" | "audience">, ...measures: string[]): string[] {
  return audience === "people" ? measures.filter((name) => schema.measures.has(name)) : [];
}

/** Returns the percentiles of the load time, if the schema has it. */
export function loadOf({ schema, audience }: Pick<Scope, "schema" | "audience">): string[] {
  return audience === "people" && schema.measures.get("load_ms") === "distribution"
    ? PERCENTILES.map((of) => `load_ms.${of}`)
    : [];
}

const unique = (...names: string[]) => [...new Set(names)];

/** Returns the query for the count of a view. Queries that keep its range and filters share one pass over the data. */
export function countQuery(scope: Scope): Query & { filters: Filter[] } {
  const { site, range, where, audience } = scope;
  return { site, from: range.from, to: range.to, filters: filtersOf(where, audience), measures: [countOf(scope)] };
}

/** Returns the measure whose number a figure shows. */
export function shownMeasure(measure: string, scope: Scope): string {
  return isPerCount(measure) ? `${measure}/${countOf(scope)}` : measure;
}

/** Returns the queries for the figures and the charts. */
export function overviewQueries(scope: Scope): Queries {
  const { range, measure } = scope;
  const { granularity, versus, compared } = range;
  const whole = countQuery(scope);
  const steps = { ...whole, granularity, measures: [measure] };
  const figures = figuresOf(scope);
  const queries: Queries = {
    totals: { ...whole, measures: figures },
    series: { ...steps, ...(range.comparesSteps && { versus }) },
  };
  if (hasActive(scope)) queries["active"] = readingQuery(scope);
  if (compared) {
    queries["ended"] = { ...whole, ...compared, measures: figures, versus };
    if (granularity === "1d") queries["earlier"] = { ...steps, ...compared, versus };
  }
  if (canHaveUsual(range)) {
    queries["usual"] = versusUsual({ ...whole, measures: figures.map((name) => shownMeasure(name, scope)) });
    queries["usualSteps"] = versusUsual({ ...steps, fill: true });
  }
  return queries;
}

/** Returns true if the visitors of the last five minutes are known, and belong to the range. */
export function hasActive({ schema, audience, range, where }: Scope): boolean {
  return range.end === undefined && audience === "people" && schema.measures.has("active") && !hidesMinutes(where);
}

export function readingQuery(scope: Scope): Query {
  return { ...countQuery(scope), ...LAST_MINUTES, measures: [readingMeasure(scope.schema)] };
}

/** Returns the queries of panels: for their dimensions, for pages of the site itself, and for their substitutes. */
export function panelQueries(scope: Scope, panels: PanelChoice[], opened: string): Queries {
  const queries: Queries = {};
  const { beside, compared, from, to, versus } = scope.range;
  const comparison = beside && compared?.from === from && compared.to === to && { versus };
  for (const panel of panels) {
    // The coordinator merges the spellings of a country only if the answer shows an unusual one.
    const limit = opened === panel.name || panel.dimension === "country" ? MORE_VALUES : panel.rows + 1;
    if (
      panel.dimension === "visit_source" &&
      ["views", "visit_views"].every((name) => scope.schema.measures.has(name))
    ) {
      const views = { ...countQuery(scope), measures: ["views", "visit_views"] };
      queries[`direct.${panel.name}`] = withFilters(views, { dimension: "visit_source", in: [""] });
    }
    let fallbackFor: string | undefined;
    for (const dimension of [panel.dimension, ...substitutes(panel, scope)]) {
      const name = `panel.${panel.name}.${dimension}`;
      queries[name] = { ...valuesQuery(scope, dimension, limit), ...comparison, fallbackFor };
      if (isApart(scope, dimension)) {
        const whole = { ...countQuery(scope), measures: [scope.measure], fallbackFor };
        queries[`internal.${panel.name}`] ??= withFilters(whole, { dimension: "channel", in: ["internal"] });
      }
      if (dimension === "source" && fallbackFor)
        queries[`returns.${panel.name}`] = withReturns(queries[name], scope.schema);
      fallbackFor = name;
    }
    // A plan comes with a purchase, and not with views.
    const isOwn = isWanted(panel, scope) && configuredDimensions(scope.schema).includes(panel.dimension);
    if (isAdHoc(panel.dimension) || (isOwn && hasKinds(scope.schema) && !IS_SHARED_PAGE))
      queries[`events.${panel.name}`] = {
        ...valuesQuery(scopeOfEvents(scope, panel.dimension), panel.dimension, limit),
        fallbackFor,
      };
  }
  return queries;
}

/** Returns the settings for a list of the events that have a dimension. */
export function scopeOfEvents(scope: Scope, dimension: string): Scope {
  const condition = `${dimension}!`;
  return { ...scope, measure: EVENTS, where: { ...scope.where, [condition]: ["", ...(scope.where[condition] ?? [])] } };
}

/** Returns the query for the values of a dimension. */
export function valuesQuery(scope: Scope, dimension: string, limit = MORE_VALUES): Query {
  const whole = countQuery(scope);
  if (isApart(scope, dimension)) whole.filters.push({ dimension: "channel", notIn: ["internal"] });
  return { ...whole, measures: [scope.measure], groupBy: [dimension], limit };
}

/** Returns true if visitors who come from another page of the site are listed apart. */
function isApart({ schema, where }: Scope, dimension: string): boolean {
  return isOfLink(dimension) && schema.dimensions.includes("channel") && !where["channel"];
}

/** Returns the measures of the tables of URLs. */
export function columnsOf(scope: Pick<Scope, "schema" | "audience" | "measure">): string[] {
  return unique(countOf(scope), ...ofPeople(scope, "visitors", "engaged_ms"), scope.measure);
}

/**
 * Returns the measures of the list of all pages. Percentiles of a page need all its events, so only this list has them.
 */
export function allColumns(scope: Scope): string[] {
  return unique(...columnsOf(scope), ...loadOf(scope).filter((name) => name.endsWith("p95")));
}

/** Returns the query for the pages with the largest numbers, and their headlines. */
export function pagesQuery(scope: Scope, measures: string[], limit: number, orderBy = scope.measure): Query {
  return { ...countQuery(scope), groupBy: pageColumns(scope, ["title"]), measures, orderBy, limit };
}

/** Lifts the limit of a query to that of any answer. That takes a filter for a part of the values, as in an export. */
export function withAllRows(query: Query): Query {
  return withFilters({ ...query, limit: 100_000 }, { dimension: "site", part: "0/1" });
}

export function withFilters(query: Query, ...filters: Filter[]): Query {
  return { ...query, filters: [...(query.filters ?? []), ...filters] };
}
