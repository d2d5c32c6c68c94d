// Dimensions and measures of the cluster.

/** Kind of a measure: "count", "sum", "unique", "distribution", "difference", "ratio" or "active". */
export type MeasureKind = string;

export interface Schema {
  dimensions: readonly string[];
  measures: ReadonlyMap<string, MeasureKind>;
  /** True if the chosen site is known to have no stories, like a shop. */
  lacksStories?: boolean;
  /** True if it has no more than one author either. */
  lacksAuthors?: boolean;
}

/** Names of the cluster's ratios, such as bounce_rate. */
const RATIO = /_rate$|_per_|^(visit_duration_ms|read_depth)$/;

/** Percentiles and other numbers of a distribution. */
const DISTRIBUTION = ["p50", "p95", "p99", "mean", "max"] as const;

/** Returns all measures that have steps, as they are named in queries. */
export function measuresOf({ measures }: Schema): string[] {
  return [...measures].flatMap(([name, kind]) => {
    if (kind === "active") return [];
    return kind === "distribution" ? DISTRIBUTION.map((of) => `${name}.${of}`) : [name];
  });
}

export const IMPORTED_VIEWS = "imported_views";
/** Dimension with the name of the imported log that an event comes from. */
export const ACCESS_LOG = "access_log";

/** First views of weeks and of months. Their sums are readers only in steps of that length. */
export const WEEKLY_READERS = "weekly_readers";
export const MONTHLY_READERS = "monthly_readers";
/** Dimension with the week and the channel of a reader's first visit, like "2026-11-30 search". */
export const READER_COHORT = "reader_cohort";
/** Dimension with the words that a reader has typed into the site's own search. */
export const SITE_SEARCH = "site_search";
/** Dimension with the tested headline that has led to a story, like "7.B Ferry stops in March". */
export const VISIT_HEADLINE = "visit_headline";
export const STORY_LENGTH = "story_length";
/** Fields that the cluster derives from `published_at`. */
export const STORY_AGE = "story_age";
export const PUBLISHED_ON = "published_on";

/** Sum of all amounts. A cell has no number if its amounts have several currencies. */
export const REVENUE_CENTS = "revenue_cents";

/** Kinds of a headline test: a link was seen, was clicked, and has led to reading. */
export const HEADLINE_KINDS = ["headline_seen", "headline_click", "headline_read"];
/** Kinds that the tracker, edges and logs send by themselves. */
export const AUTOMATIC_KINDS = [
  "view",
  "engage",
  "link_click",
  "http_request",
  "visit_continued",
  "view_continued",
  ...HEADLINE_KINDS,
];

/** Returns true for the kind of an import's events. Each import has its own. */
export function isImportKind(kind: string): boolean {
  return /^imported(-\d+)?$/.test(kind);
}

/** Returns true for kinds that no sender has chosen: those of imports, and of amounts that came after their orders. */
export function isDerivedKind(kind: string): boolean {
  return isImportKind(kind) || kind.startsWith("amount:");
}

/** Measures that other numbers are computed from, and that say little by themselves. */
const INGREDIENTS = [
  "bounces",
  "exits",
  REVENUE_CENTS,
  "visit_views",
  "visit_ms",
  "continued_visits",
  "continued_views",
  "link_clicks",
  "depth_gains",
  "depth_views",
  IMPORTED_VIEWS,
  "imported_visitors",
];
/** Sums of marks. A schema may have other measures under these names. */
const MARKS = ["daily_views", WEEKLY_READERS, MONTHLY_READERS];

/** Returns the measures that a chart offers. An address can name the others, too. */
export function offeredMeasuresOf(schema: Schema): string[] {
  const isMark = (name: string) => MARKS.includes(name) && schema.measures.get(name) === "sum";
  // The other load times have a card of their own.
  return measuresOf(schema).filter(
    (name) => !INGREDIENTS.includes(name) && !isMark(name) && !/^load_ms\.(?!p50)/.test(name),
  );
}

/** Returns the dimensions of the Authors view that the schema has. */
export function desksOf({ dimensions }: Schema): string[] {
  return ["author", "section", "tag"].filter((name) => dimensions.includes(name));
}

/** Returns true if the cluster derives this field. A schema may give its name another meaning. */
export function isDerived({ dimensions, measures }: Schema, field: string): boolean {
  return dimensions.includes("published_at") && !dimensions.includes(field) && !measures.has(field);
}

/** Returns the measure that is shown first: views, or else the first count. */
export function mainMeasure(schema: Schema): string {
  if (schema.measures.has("views")) return "views";
  const count = [...schema.measures].find(([, kind]) => kind === "count")?.[0];
  return count ?? measuresOf(schema)[0] ?? "";
}

/** Returns the measure behind "Reading now". A schema may give the name `reading` another meaning. */
export function readingMeasure({ measures }: Schema): string {
  return measures.get("reading") === "active" ? "reading" : "active";
}

/** Returns true for a dimension that events have and the schema lacks. */
export function isAdHoc(dimension: string): boolean {
  return dimension.startsWith("more.");
}

/** Returns true if queries can select kinds of events. A schema may give `kind` another meaning. */
export function hasKinds({ dimensions, measures }: Schema): boolean {
  return !dimensions.includes("kind") && !measures.has("kind");
}

/** Returns true if numbers of steps can be added, so that a pace can follow from them. */
export function isAdditive(measure: string): boolean {
  return !isOfDistribution(measure) && !RATIO.test(measure);
}

/** Returns true for a percentile or another number of a distribution. */
export function isOfDistribution(measure: string): boolean {
  return DISTRIBUTION.some((of) => measure.endsWith(`.${of}`));
}

/** Returns true if the cluster counts requests of bots. */
export function hasBots({ dimensions, measures }: Schema): boolean {
  return measures.has("requests") && dimensions.includes("device");
}

/** Default measures whose events have the source and the story that they belong to. */
const OF_READING =
  /^(views|visitors|requests|engaged_ms|bytes|shares|link_clicks|visits|bounces|exits|read_depth)$|^(load_ms\.|depth_|visit_|views_per|continued_|bounce_|exit_)/;

/**
 * Returns true for a measure such as purchases, whose events happen some pages after the link and the story that led to
 * them.
 */
export function isConversion(schema: Schema, measure: string): boolean {
  return measure !== mainMeasure(schema) && !OF_READING.test(measure);
}
