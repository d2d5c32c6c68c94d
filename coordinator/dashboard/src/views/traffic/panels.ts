// Panels of dimensions: each shows one of several related dimensions.
//
// Owns: the assignment of dimensions to panels. Each dimension of the schema has a place, except the `UNLISTED` ones. Does not own: the queries (queries.ts).

import type { Schema } from "../../state/schema";
import type { Scope } from "./queries";

export interface PanelChoice {
  name: string;
  /** Dimensions to choose from. */
  dimensions: string[];
  /** Chosen dimension. */
  dimension: string;
  /** Dimension to show instead if the chosen one has no values. Only for a panel without an explicit choice. */
  fallback: string | undefined;
}

const SOURCES = ["source", "channel", "campaign", "referrer", "referrer_url"];
/** Sources of whole visits. They also hold for pages that readers reached from another page of the site. */
const VISIT_SOURCES = ["visit_source", "visit_campaign"];
const PLACES = ["country", "subdivision", "region", "city", "language"];
const DEVICES = ["device", "browser", "os"];
/** Dimensions of requests and visitors. All others describe the content. */
const OTHERS = ["visitor_type", "request", "status"];
/** Dimensions of the content in the order of their tabs, before those of the configuration. */
const BYLINE = ["section", "author", "tag"];
/** Dimensions that serve other parts of the page: their values are times, addresses and positions, which make no list. */
export const UNLISTED = ["published_at", "previous_url", "link_place"];
/** Dimensions that are the same for all events of a visit. */
const OF_VISIT = [...VISIT_SOURCES, ...PLACES, ...DEVICES, "visitor_type"];
/** Measures of whole visits. Pages and sources have only a part of a visit's time and views. */
const PER_VISIT = ["visit_duration_ms", "views_per_visit"];

/** Returns the panels of a view, those with sources first. */
export function panelsOf(schema: Schema, { site, audience, panels, measure, isPage }: Pick<Scope, "site" | "audience" | "panels" | "measure" | "isPage">): PanelChoice[] {
  const known = schema.dimensions.filter((name) => canDivide(measure, name));
  const has = (names: string[]) => names.filter((name) => known.includes(name));
  const configured = known.filter((name) => ![SOURCES, VISIT_SOURCES, PLACES, DEVICES, OTHERS, BYLINE, UNLISTED, "title"].flat().includes(name));
  // A page has its section and its author under its headline.
  const content = [...(isPage ? [] : has(BYLINE)), ...configured, ...has(["title"])];
  const groups: [name: string, dimensions: string[]][] =
    audience === "bots"
      ? [
          ["bots", has(["browser"])],
          ["kinds", has(["request", "status"])],
          ["sites", site === "*" ? ["site"] : []],
          ["places", has(PLACES)],
        ]
      : [
          ["sources", has([...SOURCES, ...VISIT_SOURCES])],
          ["sites", site === "*" ? ["site"] : []],
          ["content", content],
          ["places", has(PLACES)],
          ["devices", has(DEVICES)],
          ["others", has(OTHERS)],
        ];
  return groups.flatMap(([name, dimensions]) => {
    const chosen = dimensions.find((dimension) => dimension === panels[name]);
    const dimension = chosen ?? dimensions[0];
    if (dimension === undefined) return [];
    // Events that are posted as JSON may have a referrer, and no source.
    const fallback = chosen === undefined && dimension === "source" && dimensions.includes("referrer") ? "referrer" : undefined;
    return [{ name, dimensions, dimension, fallback }];
  });
}

/** Returns true if each value of the dimension has a number of the measure. */
export function canDivide(measure: string, dimension: string): boolean {
  return !PER_VISIT.includes(measure) || OF_VISIT.includes(dimension);
}

/** Returns true for dimensions that say where readers come from. Pages of the site itself are listed apart for them. */
export function isSource(dimension: string): boolean {
  return SOURCES.includes(dimension);
}
