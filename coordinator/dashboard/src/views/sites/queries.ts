// Queries of the table of Sites, and its rows.

import { type Entry, entries, groupRows, number, text } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import type { Why } from "../../gen/tidemark/v1/query_pb";
import type { Answer, Answers, Queries, Query } from "../../live";
import { type Scope, countOf, filtersOf, hasActive, withFilters } from "../../queries";
import { CONVERSIONS, siteGoalQuery } from "../../queries/goals";
import { type Byline, type Page, pageColumns, pageOf, readByline } from "../../queries/pages";
import { type Standing, WHY, canHaveUsual, readStanding, versusUsual } from "../../queries/usual";
import { readingMeasure } from "../../state/schema";
import { ALL_SITES, MAX_SITES, forSitesInTotals } from "./limits";

/** Pages of a site among which its top story is found. The others are its sections. */
const CANDIDATES = 10;
/** Ranges whose events tell the top story at less cost than the facts of all candidates. Others need stored totals. */
const LAST_DAYS = ["30m", "1h", "6h", "24h", "today", "yesterday"];
/** Interval of the columns for which the coordinator asks each site by itself. */
const BY_SITE_MS = 30_000;

export function siteQueries(scope: Scope): Queries & { totals: Query } {
  const { site, range, where, audience, schema } = scope;
  const count = countOf(scope);
  const all = { site, filters: filtersOf(where, audience), groupBy: ["site"], limit: ALL_SITES };
  const whole = { ...all, from: range.from, to: range.to, measures: [count] };
  const visitors = audience === "people" && schema.measures.has("visitors") ? ["visitors"] : [];
  const beside = { everyMs: BY_SITE_MS, isLate: true, isOptional: true };
  const queries: Queries & { totals: Query } = {
    totals: { ...whole, granularity: "all", measures: [count, ...visitors], limit: MAX_SITES },
    steps: forSitesInTotals({ ...whole, granularity: range.granularity }),
    ...candidateQueries(scope, { ...whole, ...beside }),
  };
  if (hasActive(scope))
    queries["active"] = { ...all, from: "-5m", to: "now", granularity: "all", measures: [readingMeasure(schema)] };
  if (range.compared)
    queries["ended"] = { ...all, ...range.compared, granularity: "all", measures: [count], versus: range.versus };
  if (canHaveUsual(range)) queries["usual"] = versusUsual(whole, WHY);
  const goal = siteGoalQuery(scope);
  if (goal) queries["goal"] = forSitesInTotals({ ...goal, ...beside, groupBy: ["site"] });
  return queries;
}

/** Only the views of people state their time of publication. */
function asksForStories({ range, audience, schema }: Scope): boolean {
  return LAST_DAYS.includes(range.name) && audience === "people" && schema.dimensions.includes("published_at");
}

/** Returns the queries for the pages that may be the top story of a site. */
function candidateQueries(scope: Scope, whole: Query): Queries {
  const all = forSitesInTotals({ ...whole, groupBy: pageColumns(scope, ["title", "published_at"]) });
  const pages = withFilters(all, { dimension: "url", notIn: ["/"] });
  if (!asksForStories(scope)) return { pages: { ...pages, limitPerSite: CANDIDATES, limit: CANDIDATES * MAX_SITES } };
  const stories = withFilters(pages, { dimension: "published_at", notIn: [""] });
  return { pages: { ...pages, limitPerSite: 1 }, stories: { ...stories, limitPerSite: 1 } };
}

/** Numbers of a site beside its views. */
export interface SiteDetails {
  /** Null if they are not known. */
  readers: number | null;
  standing: Standing | undefined;
  reason: Why | undefined;
  /** Null if the site has no goal, or no conversion. */
  conversions: number | null;
  story: (Page & Byline) | undefined;
}

export function readDetails(
  { active, usual, goal, pages, stories }: Answers,
  scope: Scope,
): (site: string) => SiteDetails {
  const count = countOf(scope);
  const [readers, standings, conversions] = [active, usual, ifComplete(goal)].map(bySite);
  const viewed = (answer: Answer | undefined) => {
    const rows = bySite(answer);
    return (site: string) => (rows.get(site) ?? []).filter((row) => row[count]).map(readPage);
  };
  const [pagesOf, storiesOf] = [viewed(pages), viewed(stories)];
  const knowsStories = !asksForStories(scope) || ifComplete(stories) !== undefined;
  return (site) => ({
    readers: active ? (number(readers?.get(site)?.[0]?.[readingMeasure(scope.schema)]) ?? 0) : null,
    standing: readStanding(standings?.get(site)?.[0], count),
    reason: usual?.facts?.why.find((why) => why.site === site),
    conversions: number(conversions?.get(site)?.[0]?.[CONVERSIONS]),
    story:
      pagesOf(site).find(({ published }) => published !== undefined) ??
      storiesOf(site)[0] ??
      // A site without stories, such as a shop, has its first page after the homepage.
      (knowsStories ? pagesOf(site)[0] : undefined),
  });
}

function bySite(answer: Answer | undefined): Map<string, Entry[]> {
  return groupRows(entries(answer), (row) => text(row, "site"));
}

function readPage(row: Entry): Page & Byline {
  return { ...pageOf(row), ...readByline(row) };
}
