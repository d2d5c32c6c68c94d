// Panels of dimensions: each shows one of several related dimensions.
//
// Each dimension of the schema has a place. An `UNLISTED` dimension has one only if the address names it.

import { READER_DIMENSIONS } from "../state/readers";
import {
  ACCESS_LOG,
  READER_COHORT,
  SITE_SEARCH,
  STORY_LENGTH,
  type Schema,
  VISIT_HEADLINE,
  isAdHoc,
  isConversion,
} from "../state/schema";
import type { Scope } from "./index";
import { hasSeveral } from "../state/groups";

export interface PanelChoice {
  name: string;
  /** Dimensions to choose from. */
  dimensions: string[];
  /** Chosen dimension. */
  dimension: string;
  /** Length of its list until it is opened. */
  rows: number;
}

/** Tab of the places that shows the countries beside a map. */
export const MAP = "map";
/** The first panel stands beside the pages or the chart, and fills their height. */
const ROWS = { besidePages: 15, besideChart: 7, other: 5 };

/** Tags of the link that began a visit, beside its source and campaign. */
export const VISIT_TAGS = ["visit_medium", "visit_content", "visit_term"];
const OF_LINK = ["referrer", "referrer_url", "source", "channel", "campaign"];
const SOURCES = ["visit_source", "visit_channel", "visit_campaign", ...VISIT_TAGS, ...OF_LINK];
/** Sources of whole visits, each with the dimension that stands in for it if events have no visits. */
export const STAND_INS = new Map([
  ["visit_source", "source"],
  ["visit_channel", "channel"],
  ["visit_campaign", "campaign"],
]);
const PLACES = ["country", "subdivision", "region", "city", "language"];
const DEVICES = ["device", "browser", "os"];
const READERS = ["reader", "visitor_type", "loyalty"];
const REQUESTS = ["request", "status"];
/** Dimensions of the content in the order of their tabs, before those of the configuration. */
const BYLINE = ["section", "author", "tag"];
/**
 * Dimensions that serve other parts of the page: their values are times, addresses, positions and files, which make
 * no list.
 */
export const UNLISTED = [
  "published_at",
  "previous_url",
  "link_place",
  "link_url",
  "depth_marks",
  ACCESS_LOG,
  READER_COHORT,
  SITE_SEARCH,
  STORY_LENGTH,
  VISIT_HEADLINE,
];
export const VISIT_PAGES = ["visit_entry", "visit_story", "recent_story"];
/**
 * Last tabs of the content. As defaults they serve the Goals view, but a schema may have own dimensions of these names.
 */
const OF_GOALS = ["currency", ...VISIT_PAGES];
/** Dimensions that are the same for all events of a visit, unless its reader signs in. */
const OF_VISIT = [...STAND_INS.keys(), ...VISIT_TAGS, ...PLACES, ...DEVICES, ...READER_DIMENSIONS, "visit_entry"];
/** Measures of whole visits. Pages and sources have only a part of a visit's time and views. */
const PER_VISIT = ["visit_duration_ms", "views_per_visit"];
/** A schema can have more dimensions than a request has room for. */
const MAX_SUBSTITUTES = 24;

/** Returns the panels of a view, those with sources first. */
export function panelsOf(
  schema: Schema,
  { site, audience, panels, measure, isPage }: Pick<Scope, "site" | "audience" | "panels" | "measure" | "isPage">,
): PanelChoice[] {
  const known = schema.dimensions.filter((name) => canDivide(measure, name));
  const has = (names: string[]) => names.filter((name) => known.includes(name));
  const configured = configuredDimensions(schema);
  // All views of a page have the same section, authors and tags. Only its headline may have changed.
  const content = has(
    isPage ? ["title"] : [...BYLINE, ...configured, "title", ...(PER_VISIT.includes(measure) ? [] : OF_GOALS)],
  );
  const groups: [name: string, dimensions: string[]][] =
    audience === "bots"
      ? [
          ["bots", has(["browser"])],
          ["kinds", has(REQUESTS)],
          ["sites", hasSeveral(site) ? ["site"] : []],
          ["places", has(PLACES)],
        ]
      : [
          ["sources", has(SOURCES.map((name) => (known.includes(name) ? name : (STAND_INS.get(name) ?? name))))],
          ["sites", hasSeveral(site) ? ["site"] : []],
          ["content", content],
          ["own", isPage ? has(configured) : []],
          ["places", has(PLACES)],
          ["devices", has([...DEVICES, ...REQUESTS])],
          ["others", has(READERS)],
        ];
  if (panels["places"] === MAP) groups.push(["subdivision", has(["subdivision"])], ["city", has(["city"])]);
  return groups.flatMap(([name, dimensions], at) => {
    const rows = at > 0 ? ROWS.other : isPage ? ROWS.besideChart : ROWS.besidePages;
    return choosePanel(name, [...new Set(dimensions)], panels, rows);
  });
}

/** Returns the dimensions that settings have added to the defaults. */
export function configuredDimensions({ dimensions }: Schema): string[] {
  const defaults = [SOURCES, PLACES, DEVICES, READERS, REQUESTS, BYLINE, UNLISTED, OF_GOALS, "title"].flat();
  return dimensions.filter((name) => !defaults.includes(name));
}

/** Returns the panel with the dimension that the address names, or none if it has no dimensions. */
export function choosePanel(
  name: string,
  offered: string[],
  panels: Scope["panels"],
  rows = ROWS.other,
): PanelChoice[] {
  const dimensions = [...offered, ...[panels[name] ?? ""].filter(isAdHoc)];
  const dimension = dimensions.find((dimension) => dimension === panels[name]) ?? dimensions[0];
  return dimension === undefined ? [] : [{ name, dimensions, dimension, rows }];
}

/**
 * Returns the dimensions that are worth a card in place of an empty one. Events that are posted as JSON may have a
 * referrer, and no source.
 */
export function substitutes(panel: PanelChoice, scope: Scope): string[] {
  const { dimensions, dimension } = panel;
  const standIn = STAND_INS.get(dimension);
  // The link to a conversion is from the checkout.
  if (Object.hasOwn(scope.where, dimension) || (standIn && isConversion(scope.schema, scope.measure))) return [];
  if (isWanted(panel, scope)) return dimensions.filter((name) => name === standIn);
  if (["source", "visit_source"].includes(dimension))
    return ["source", "referrer"].filter((name) => name !== dimension && dimensions.includes(name));
  return dimensions
    .filter((name) => name !== dimension && !["title", ...VISIT_PAGES, ...REQUESTS].includes(name))
    .slice(0, MAX_SUBSTITUTES);
}

/** Returns true if the address names the dimension of a panel, so that its card stays without any values. */
export function isWanted({ name, dimension }: PanelChoice, { panels, where }: Scope): boolean {
  return panels[name] === dimension || panels[name] === MAP || Object.hasOwn(where, dimension);
}

/** Returns true if each value of the dimension has a number of the measure. */
export function canDivide(measure: string, dimension: string): boolean {
  return !PER_VISIT.includes(measure) || OF_VISIT.includes(dimension);
}

/** Returns true for dimensions of the link to a single view. Pages of the site itself are listed apart for them. */
export function isOfLink(dimension: string): boolean {
  return OF_LINK.includes(dimension);
}
