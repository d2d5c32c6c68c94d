// Queries for imported history, and the answers that a view shows with it.
//
// The totals of a view tell if its range or its earlier period has imported views. Only then does the view ask for
// their days and pages. A view that cannot show imported views has a probe instead: one sum over past days.

import { entries, figure, seconds, sum } from "../answers/answer";
import {
  NO_PAGE,
  VERSUS,
  addImportedPages,
  compareWithImports,
  overlapStart,
  withoutComparisons,
  withoutOverlap,
} from "../answers/imported";
import { own } from "../data/own";
import type { Answer, Answers, Queries, Query } from "../live";
import { PERIODS, type Range, STEP_SECONDS, isoTime } from "../state/ranges";
import { IMPORTED_VIEWS } from "../state/schema";
import { dateAfter, dateOf, startOfDay, stepStart } from "../state/zone";
import { ALL_URLS, type Scope, TOP_URLS, countOf, countQuery, filtersOf, withFilters } from "./index";
import { hasSeveral } from "../state/groups";

const DAY = STEP_SECONDS["1d"];
/** Pages of each side among which the top pages of both together are found. */
const CANDIDATES = 100;
const PROBE_MS = 60_000;
export const PROBES = ["importProbe", "earlierImportProbe"];
const REAL_PAGES = { dimension: "url", notIn: [NO_PAGE] };

/** Ends of the imported views that count in the lists of pages. A list without imported views has none. */
export interface ImportEnds {
  range?: string | undefined;
  earlier?: string | undefined;
}

/** Steps by which a view includes imported days. */
export interface ImportPlan {
  /** Returns undefined if the answers have no imported views. */
  findEnds: (scope: Scope, answers: Answers) => ImportEnds | undefined;
  addQueries: (scope: Scope, ofView: Queries, ends: ImportEnds | undefined) => Queries;
  addAnswers: (answers: Answers) => Answers;
}

/** Plan of Traffic, and of the view of a page. */
export const IMPORTS_OF_PAGES: ImportPlan = {
  findEnds: importEnds,
  addQueries: withImportQueries,
  addAnswers: withImportAnswers,
};

function countsViews(scope: Scope): boolean {
  return scope.schema.measures.has(IMPORTED_VIEWS) && countOf(scope) === "views";
}

/** Returns true if a view counts the views of whole days. */
export function fitsImports(scope: Scope): boolean {
  const { start, end = start } = scope.range;
  // A shared link has only the total of imported views, which is enough for the probe.
  const hasRows = countsViews(scope) && scope.schema.measures.has("imported_visitors");
  return hasRows && [start, end].every((time) => time !== undefined && stepStart(time, DAY) === time);
}

/** Returns true if imported numbers fit a view. They have only whole days and pages. */
export function canShowImports(scope: Scope): boolean {
  return (
    !hasSeveral(scope.site) &&
    fitsImports(scope) &&
    filtersOf(scope.where).every(({ dimension }) => dimension === "url")
  );
}

function dayAfter(time: number, days: number): number {
  return startOfDay(dateAfter(dateOf(time), days));
}

function versusDays({ versus }: Range): number {
  return own(PERIODS, versus)?.days ?? Number.parseInt(versus, 10);
}

/** Returns the days before today that a range touches, with their earlier period. An import has no later ones. */
export function comparedDays(range: Range): Pick<Query, "from" | "to" | "versus"> | undefined {
  const now = Date.now() / 1_000;
  const from = stepStart(range.start ?? now - range.seconds, DAY);
  const end = range.end === undefined ? now : dayAfter(range.end - 1, 1);
  // The two periods must not overlap.
  const to = Math.min(stepStart(end, DAY), stepStart(now, DAY), dayAfter(from, versusDays(range)));
  if (from >= to) return undefined;
  // A range that moves with the clock is at most a day long.
  const days =
    range.start === undefined ? { from: "yesterday", to: "today" } : { from: isoTime(from), to: isoTime(to) };
  return { ...days, versus: range.versus };
}

/** Returns the query that tells if the range or its earlier period has imported days. */
export function probeQueries(scope: Scope, periods: "range" | "both" = "both"): Queries {
  if (!countsViews(scope)) return {};
  const probe = { site: scope.site, measures: [IMPORTED_VIEWS], everyMs: PROBE_MS, isOptional: true };
  const days = comparedDays(scope.range);
  if (days) return { importProbe: { ...probe, ...days, ...(periods === "range" && { versus: "" }) } };
  if (periods === "range") return {};
  const earlier = dayAfter(Date.now() / 1_000, -versusDays(scope.range));
  return { earlierImportProbe: { ...probe, from: isoTime(earlier), to: isoTime(dayAfter(earlier, 1)) } };
}

/** Returns the notice about the imported days that a probe has found. */
export function probeNotice({ importProbe, earlierImportProbe }: Answers): string | undefined {
  if (sum(entries(importProbe), IMPORTED_VIEWS))
    return "Imported days are not included here. They have only views, by site, page and whole day.";
  if (sum(entries(importProbe), VERSUS + IMPORTED_VIEWS) + sum(entries(earlierImportProbe), IMPORTED_VIEWS))
    return "The earlier period has imported days. They are not included here, so that period is not compared.";
  return undefined;
}

/** Returns the queries with the imported views in their totals. */
export function withImportMeasure(ofView: Queries): Queries {
  const queries = { ...ofView };
  // With equal measures, nodes count the past days once for both.
  for (const name of ["totals", "ended"]) {
    const query = ofView[name];
    if (query) queries[name] = { ...query, measures: [...new Set([...query.measures, IMPORTED_VIEWS])] };
  }
  return queries;
}

export function hasImportedViews({ totals, ended }: Answers): boolean {
  return sum(entries(totals), IMPORTED_VIEWS) + sum(entries(ended), VERSUS + IMPORTED_VIEWS) > 0;
}

export function importEnds(scope: Scope, answers: Answers): ImportEnds | undefined {
  if (!canShowImports(scope) || !comparedDays(scope.range) || !hasImportedViews(answers)) return undefined;
  const { totals, ended, siteDays, earlierDays } = answers;
  const { to, beside } = scope.range;
  const hasEarlier = beside && fitsImports({ ...scope, range: beside }) && figure(ended, VERSUS + IMPORTED_VIEWS);
  return {
    range: figure(totals, IMPORTED_VIEWS) ? (overlapStart(siteDays) ?? to) : undefined,
    earlier: hasEarlier ? (overlapStart(earlierDays) ?? beside.to) : undefined,
  };
}

/** Returns the queries of a view with those for its imported views. */
export function withImportQueries(scope: Scope, ofView: Queries, ends: ImportEnds | undefined): Queries {
  const compared = comparedDays(scope.range);
  if (!canShowImports(scope) || !compared) return { ...ofView, ...probeQueries(scope) };
  const queries = withImportMeasure(ofView);
  if (!ends) return queries;

  const whole = countQuery(scope);
  const days = { ...whole, granularity: "1d", measures: ["views", IMPORTED_VIEWS] };
  queries["siteDays"] = { ...days, filters: [] };
  queries["siteVersus"] = { ...days, ...compared, filters: [] };
  if (whole.filters.length > 0) {
    queries["pageDays"] = days;
    queries["pageVersus"] = { ...days, ...compared };
  }
  const { urls, allUrls, earlierUrls } = ofView;
  const { start, beside } = scope.range;
  if (beside && ends.earlier) queries["earlierDays"] = { ...days, from: beside.from, to: beside.to, filters: [] };
  if (scope.measure !== "views") return queries;

  const pages = withFilters({ ...whole, groupBy: ["url"], measures: [IMPORTED_VIEWS], limit: CANDIDATES }, REAL_PAGES);
  if (ends.range && seconds(ends.range) !== start) {
    const imported = { ...pages, to: ends.range };
    if (allUrls) queries["urls.imported"] = { ...imported, limit: ALL_URLS };
    // The other orders choose their pages by numbers that imports lack.
    if (urls?.limit === TOP_URLS) Object.assign(queries, candidateQueries("urls", urls, imported));
  }
  if (beside && earlierUrls && ends.earlier && seconds(ends.earlier) !== beside.start)
    Object.assign(
      queries,
      candidateQueries("earlierUrls", earlierUrls, { ...pages, from: beside.from, to: ends.earlier }),
    );
  return queries;
}

/** Returns the queries for the top pages of each side, and for their numbers on the other side. */
function candidateQueries(list: string, top: Query, imported: Query): Queries {
  const counted = { ...top, limit: CANDIDATES };
  return {
    [`${list}.own`]: counted,
    [`${list}.imported`]: imported,
    [`${list}.ownOfImported`]: withFilters(counted, { dimension: "url", rowsOf: { query: `${list}.imported` } }),
    [`${list}.importedOfOwn`]: withFilters(imported, { dimension: "url", rowsOf: { query: `${list}.own` } }),
  };
}

/** Returns the query for a file of pages. Its rows come straight from the server, so own and imported views stay apart. */
export function withImportColumn(query: Query): Query {
  return withFilters({ ...query, measures: [...new Set([...query.measures, IMPORTED_VIEWS])] }, REAL_PAGES);
}

/**
 * Adds the imported views to the lists of pages. The new answers are `imported` for their days, and `importedEnded` and
 * `importedEarlier` for the comparison of all views, as a whole and by day. They replace all other comparisons.
 */
export function withImportAnswers(answers: Answers): Answers {
  const { siteDays, pageDays = siteDays, siteVersus, pageVersus = siteVersus } = answers;
  const days = siteDays && pageDays && withoutOverlap(pageDays, siteDays);
  const imported = sum(entries(days), IMPORTED_VIEWS) > 0 ? days : undefined;
  const compared = siteVersus && pageVersus && compareWithImports(pageVersus, siteVersus);
  if (!imported && !compared) return answers;
  const merged: Answers = {
    ...withoutComparisons(answers),
    imported,
    importedEnded: compared?.totals,
    importedEarlier: compared?.days,
    ownDays: days,
    urls: topPages(answers, "urls"),
    earlierUrls: topPages(answers, "earlierUrls"),
  };
  const pages = answers["urls.imported"] && entries(answers["urls.imported"]);
  for (const name of ["allUrls", "byAddress", "byHeadline"]) {
    const list = answers[name];
    // A page that a complete list lacks has no own views.
    if (list && pages)
      merged[name] = addImportedPages(list, pages, name === "allUrls" && !list.facts?.truncated ? pages : []);
  }
  return merged;
}

function topPages(answers: Answers, list: string): Answer | undefined {
  const [counted, imported, ownOfImported, importedOfOwn] = ["own", "imported", "ownOfImported", "importedOfOwn"].map(
    (part) => answers[`${list}.${part}`],
  );
  const shown = answers[list];
  if (!shown || !counted) return shown;
  const pages = [imported, importedOfOwn].flatMap(entries);
  const top = addImportedPages(shown, pages, [imported, ownOfImported, counted].flatMap(entries));
  return { ...top, rows: top.rows.slice(0, TOP_URLS) };
}
