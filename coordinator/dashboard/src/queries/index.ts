// Queries of all views with numbers.
//
// Does not own: the presentation of the answers.

import type { Query } from "../live";
import { linkOf, typedUrl } from "../text/names";
import type { Address, Filters } from "../state/address";
import type { Range } from "../state/ranges";
import { type Schema, mainMeasure, measuresOf } from "../state/schema";
import { type PanelChoice, canDivide, isSource } from "./panels";

/** Number of rows of the table of URLs, and of the other tables. */
export const TOP_URLS = 18;
export const TOP_VALUES = 7;
/** Number of rows of a table that is opened completely. */
export const MORE_VALUES = 500;
/** Maximum number of rows of a query. */
export const ALL_URLS = 10_000;
const PERCENTILES = ["p50", "p95", "p99"];
const RECENT = { from: "-5m", to: "now" };

/** Settings that queries follow from. */
export interface Scope extends Pick<Address, "site" | "where" | "audience" | "panels"> {
  range: Range;
  schema: Schema;
  /** Measure of the chart and the tables. */
  measure: string;
  /** True in the view of a single page. */
  isPage?: boolean;
}

export interface Page {
  /** Empty for the site of the address. */
  site: string;
  url: string;
}

type QueryFilters = { dimension: string; in?: string[]; notIn?: string[]; contains?: string }[];
type Queries = Record<string, Query>;

export function filtersOf(where: Filters, audience: Address["audience"] = "people"): QueryFilters {
  const filters: QueryFilters = Object.entries(where).map(([dimension, values]) => ({ dimension, in: [...values] }));
  return audience === "bots"
    ? [...filters.filter(({ dimension }) => dimension !== "device"), { dimension: "device", in: ["bot"] }]
    : filters;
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
function hasNumber(measure: string, where: Filters): boolean {
  return Object.keys(where).every((dimension) => canDivide(measure, dimension));
}

/** Returns the settings for tables of URLs, which do not have all measures. */
export function scopeOfUrls(scope: Scope): Scope {
  return canDivide(scope.measure, "url") ? scope : { ...scope, measure: countOf(scope) };
}

/** Returns the measures of the figures: the count, and those of people and their visits. */
export function figuresOf(scope: Pick<Scope, "schema" | "audience" | "measure" | "where">): string[] {
  const ofVisits = ["bounce_rate", scope.where["url"] ? "exit_rate" : "visit_duration_ms"].filter((name) =>
    hasNumber(name, scope.where),
  );
  return unique(countOf(scope), ...ofPeople(scope, "visitors", "engaged_ms", ...ofVisits), scope.measure);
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

/** Returns the queries for the figures and the charts. */
export function overviewQueries(scope: Scope): Queries {
  const { site, range, where, audience, measure } = scope;
  const { granularity, versus, compared } = range;
  const of = { site, filters: filtersOf(where, audience) };
  const whole = { ...of, from: range.from, to: range.to };
  const figures = figuresOf(scope);
  const load = loadOf(scope);
  const queries: Queries = {
    totals: { ...whole, granularity: "all", measures: unique(...figures, ...load) },
    series: { ...whole, granularity, measures: unique(measure, ...load), ...(range.comparesSteps && { versus }) },
  };
  if (hasActive(scope)) queries["active"] = { ...of, ...RECENT, granularity: "all", measures: ["active"] };
  if (compared) {
    queries["ended"] = { ...of, ...compared, granularity: "all", measures: figures, versus };
    if (granularity === "1d") queries["earlier"] = { ...of, ...compared, granularity, measures: [measure], versus };
  }
  return queries;
}

/** Returns true if the visitors of the last five minutes are known, and belong to the range. */
export function hasActive({ schema, audience, range }: Pick<Scope, "schema" | "audience" | "range">): boolean {
  return range.end === undefined && audience === "people" && schema.measures.has("active");
}

/**
 * Returns a query for each panel, named `panel.` and the panel, and those for its fallback and for pages of the site
 * itself.
 */
export function panelQueries(scope: Scope, panels: PanelChoice[], opened: string): Queries {
  const queries: Queries = {};
  for (const { name, dimension, fallback } of panels) {
    const limit = opened === name ? MORE_VALUES : TOP_VALUES + 1;
    queries[`panel.${name}`] = valuesQuery(scope, dimension, limit);
    if (fallback !== undefined) queries[`panel.${name}.fallback`] = valuesQuery(scope, fallback, limit);
    if (isApart(scope, dimension)) {
      const filters = [...filtersOf(scope.where, scope.audience), { dimension: "channel", in: ["internal"] }];
      queries[`panel.${name}.internal`] = { ...valuesQuery(scope, dimension, 1), groupBy: [], filters } as Query;
    }
  }
  return queries;
}

/** Returns the query for the values of a dimension. */
export function valuesQuery(scope: Scope, dimension: string, limit = MORE_VALUES): Query {
  const { site, range, where, audience, measure } = scope;
  const filters = filtersOf(where, audience);
  if (isApart(scope, dimension)) filters.push({ dimension: "channel", notIn: ["internal"] });
  return {
    site,
    from: range.from,
    to: range.to,
    granularity: "all",
    measures: [measure],
    filters,
    groupBy: [dimension],
    limit,
  };
}

/** Returns true if visitors who come from another page of the site are listed apart. */
function isApart({ schema, where }: Scope, dimension: string): boolean {
  return isSource(dimension) && schema.dimensions.includes("channel") && !where["channel"];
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

/** Returns the columns that identify a page. Several sites can have the same URL. */
export function pageColumns({ site }: Pick<Scope, "site">): string[] {
  return site === "*" ? ["site", "url"] : ["url"];
}

/** Returns the query for the URLs with the largest numbers. */
export function topUrlsQuery(scope: Scope): Query {
  const { site, range, where, audience, measure } = scope;
  const whole = {
    site,
    filters: filtersOf(where, audience),
    from: range.from,
    to: range.to,
    granularity: "all",
    groupBy: pageColumns(scope),
  };
  return { ...whole, measures: columnsOf(scope), orderBy: measure, limit: TOP_URLS };
}

/** Returns the queries for the details of the shown URLs. */
export function urlDetailQueries(scope: Scope, shown: string[]): Queries {
  if (shown.length === 0) return {};
  const { site, range, where, audience, measure, schema } = scope;
  const { url: _, ...others } = where;
  const ofShown = {
    site,
    filters: [...filtersOf(others, audience), { dimension: "url", in: shown }],
    from: range.from,
    to: range.to,
    groupBy: pageColumns(scope),
    limit: site === "*" ? MORE_VALUES : shown.length,
  };
  const queries: Queries = {};
  if (hasActive(scope)) queries["urlActive"] = { ...ofShown, ...RECENT, granularity: "all", measures: ["active"] };
  queries["urlSteps"] = { ...ofShown, granularity: range.granularity, measures: [measure] };
  if (hasTitles(schema)) queries["urlTitles"] = titlesOf({ ...ofShown, limit: MORE_VALUES }, scope);
  return queries;
}

/** Returns true if events can have the title of their page. */
export function hasTitles({ dimensions }: Schema): boolean {
  return dimensions.includes("title");
}

/** Returns the query for the title of a single page. */
export function titleQuery(scope: Scope): Queries {
  return hasTitles(scope.schema)
    ? { title: { ...valuesQuery(scope, "title", 2), measures: [countOf(scope)] } as Query }
    : {};
}

/** Returns the query for the titles of the pages of another query. */
export function titlesOf(query: Query, scope: Scope): Query {
  return {
    ...query,
    granularity: "all",
    measures: [countOf(scope)],
    orderBy: "",
    groupBy: [...pageColumns(scope), "title"],
  } as Query;
}

/** Returns the queries for all URLs that a search finds, and for their titles. */
export function allUrlQueries(scope: Scope, search: string): Queries {
  const allUrls = allUrlsQuery(scope, search);
  return { allUrls, ...(hasTitles(scope.schema) && { urlTitles: titlesOf(allUrls, scope) }) };
}

/** Returns the query for all URLs that a search finds, up to the limit of a query. */
export function allUrlsQuery(scope: Scope, search: string): Query {
  const { site, range, where, audience, measure } = scope;
  const filters = [...filtersOf(where, audience), ...searchFilters(search)];
  const whole = { site, filters, from: range.from, to: range.to, granularity: "all", groupBy: pageColumns(scope) };
  return { ...whole, measures: allColumns(scope), orderBy: measure, limit: ALL_URLS };
}

function searchFilters(search: string): QueryFilters {
  const link = linkOf(search);
  const text = typedUrl(search.trim());
  if (link) return [{ dimension: "url", in: [link.url] }];
  return text === "" ? [] : [{ dimension: "url", contains: text }];
}

/** Returns true if a URL contains the searched text. */
export function isFound(url: string, search: string): boolean {
  const text = search.trim();
  return text === "" || linkOf(text) !== undefined || url.includes(typedUrl(text));
}
