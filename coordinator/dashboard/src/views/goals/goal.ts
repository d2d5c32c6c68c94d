// Goals of a site, and the queries that count their conversions.
//
// A goal is only a name for a selection of events. So it needs no setting, and reaches back as far as the events do.

import type { Queries, Query } from "../../live";
import type { Filters } from "../../state/address";
import { onlyFilters } from "../../state/readers";
import type { Schema } from "../../state/schema";
import { type Scope, countOf, filtersOf } from "../../queries";
import type { PeriodSubject } from "../../queries/usual/period";

export type Target = { kind: string } | { url: string };
export type Goal = Target & { id: string; name: string };

/** Dimension with the page that a conversion is credited to. */
export type Credit = "visit_story" | "visit_entry";

/** Rows of a table. The conversions of further ones are listed together. */
const MAX_ROWS = 2_000;
/** Filters that select the credited pages, and not the page of the conversion. */
const OF_STORY = ["url", "title", "author", "section", "tag"];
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

/** Selection of a goal's events, and the names of its measures. */
export interface Terms {
  filters: ReturnType<typeof filtersOf>;
  conversions: string;
  converting: string;
  revenue: string;
}

/** Returns false if the schema gives `kind` another meaning. */
export function hasKindField({ dimensions, measures }: Schema): boolean {
  return !dimensions.includes("kind") && !measures.has("kind");
}

export function goalTerms(target: Target, schema: Schema): Terms {
  const revenue = "sum(revenue_cents)";
  if ("url" in target)
    return {
      filters: filtersOf({ url: [target.url] }),
      conversions: "count(view)",
      converting: "unique(visitor, view)",
      revenue,
    };
  const { kind } = target;
  // A filter takes any name of a kind, also one with a comma.
  if (hasKindField(schema))
    return { filters: filtersOf({ kind: [kind] }), conversions: "count()", converting: "unique(visitor)", revenue };
  return {
    filters: [],
    conversions: `count(${kind})`,
    converting: `unique(visitor, ${kind})`,
    revenue: `sum(revenue_cents, ${kind})`,
  };
}

/** Events have their currency also if the schema lacks it. */
function currencyField({ dimensions }: Schema): string {
  return dimensions.includes("currency") ? "currency" : "more.currency";
}

/** Divides the filters of the page by their meaning for conversions. */
export function splitFilters(where: Filters): { visit: Filters; story: Filters; ignored: string[] } {
  const visit = Object.entries(where).filter(
    ([dimension]) => !OF_STORY.includes(dimension) && !OF_LINK.includes(dimension),
  );
  return {
    visit: Object.fromEntries(visit.map(([dimension, values]) => [OF_VISIT.get(dimension) ?? dimension, values])),
    story: onlyFilters(where, (dimension) => OF_STORY.includes(dimension)),
    ignored: Object.keys(where).filter((dimension) => OF_LINK.includes(dimension)),
  };
}

export interface Question {
  scope: Scope;
  goal: Goal;
  terms: Terms;
  /** Undefined if the schema has neither dimension. */
  credit: Credit | undefined;
  /** Chosen dimension of each card of visits, by its name. */
  cards: Record<string, string>;
  /** Credited pages that the filters select. Undefined without such filters. */
  stories: string[] | undefined;
  /** Author, section or tag. Undefined while no credited page is known to have any. */
  desk: string | undefined;
}

/** Returns the filters of the conversions, and those of all visitors who could have converted. */
function selections({ scope, terms, credit, stories }: Question) {
  const { visit, story } = splitFilters(scope.where);
  // A filter needs a value, and no URL is a dash.
  const credited = credit && stories ? { [credit]: ["-", ...stories] } : {};
  return {
    converted: [...terms.filters, ...filtersOf(visit), ...filtersOf(credited)],
    reached: filtersOf({ ...visit, ...story }),
  };
}

/**
 * Returns the query for all credited pages, among which the filters of stories choose. Without such filters it equals
 * `stories`, and costs nothing.
 */
export function candidatesQuery({ scope, terms, credit }: Omit<Question, "stories" | "desk">): Queries {
  const { site, range, where } = scope;
  const filters = [...terms.filters, ...filtersOf(splitFilters(where).visit)];
  return credit
    ? {
        candidates: {
          site,
          from: range.from,
          to: range.to,
          filters,
          measures: [terms.conversions, terms.converting],
          groupBy: [credit],
          limit: MAX_ROWS,
        },
      }
    : {};
}

/**
 * Returns three queries for the totals and for each table: `NAME` has the conversions, `NAME.revenue` their amounts,
 * and `NAME.reach` all visitors.
 */
export function goalQueries(question: Question): Queries {
  const { scope, terms, credit, cards } = question;
  const { site, range, schema } = scope;
  const { converted, reached } = selections(question);
  const whole = { site, from: range.from, to: range.to, limit: MAX_ROWS };
  const conversions = { ...whole, filters: converted, measures: [terms.conversions, terms.converting] };
  const currency = [currencyField(schema)];
  const queries: Record<string, Query> = {
    series: { ...conversions, measures: [terms.conversions], granularity: range.granularity },
  };
  for (const [name, dimension] of Object.entries({ totals: undefined, ...cards, ...(credit && { stories: credit }) })) {
    const groupBy = dimension === undefined ? [] : [dimension];
    queries[name] = { ...conversions, groupBy };
    queries[`${name}.revenue`] = {
      ...conversions,
      measures: [terms.revenue],
      groupBy: [...groupBy, ...currency],
      limit: 5 * MAX_ROWS,
    };
    if (schema.measures.has("visitors"))
      queries[`${name}.reach`] = {
        ...whole,
        filters: reached,
        measures: ["visitors"],
        groupBy: dimension === "visit_story" ? ["url"] : groupBy,
      };
  }
  if (credit === "visit_story" && schema.dimensions.includes("visit_entry")) {
    for (const [name, entry] of Object.entries({ none: { notIn: [""] }, unknown: { in: [""] } })) {
      const filters = [...converted, { dimension: credit, in: [""] }, { dimension: "visit_entry", ...entry }];
      queries[name] = { ...conversions, filters };
      queries[`${name}.revenue`] = { ...whole, filters, measures: [terms.revenue], groupBy: currency };
    }
  }
  if (range.compared && !question.stories)
    queries["ended"] = { ...conversions, ...range.compared, versus: range.versus };
  return queries;
}

/**
 * Returns the query for all visitors of each author, section or tag. First pages get none, because their rate counts
 * only visitors who began there.
 */
export function deskQuery(question: Question): Queries {
  const { site, range, schema } = question.scope;
  if (question.desk === undefined || question.credit !== "visit_story" || !schema.measures.has("visitors")) return {};
  return {
    "desks.reach": {
      site,
      from: range.from,
      to: range.to,
      filters: selections(question).reached,
      measures: ["visitors"],
      groupBy: [question.desk],
      limit: MAX_ROWS,
    },
  };
}

/** Returns the query for the distinct visitors whom these pages have won. */
export function convertingQuery(question: Question, stories: string[]): Query {
  const { site, range } = question.scope;
  return {
    site,
    from: range.from,
    to: range.to,
    filters: selections({ ...question, stories }).converted,
    measures: [question.terms.converting],
  };
}

/** Returns the subject of the comparison with the usual. Revenue is compared if it has one currency. */
export function usualSubject(question: Question, currency: string | undefined): PeriodSubject {
  const { scope, terms } = question;
  const { converted, reached } = selections(question);
  const totals: PeriodSubject["totals"] = [{ filters: converted, measures: [terms.conversions, terms.converting] }];
  if (scope.schema.measures.has("visitors")) totals.push({ filters: reached, measures: ["visitors"] });
  if (currency !== undefined)
    totals.push({
      filters: [...converted, ...filtersOf({ [currencyField(scope.schema)]: [currency] })],
      measures: [terms.revenue],
      isOptional: true,
    });
  return { site: scope.site, range: scope.range, count: countOf(scope), totals, charted: terms.conversions };
}
