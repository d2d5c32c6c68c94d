// Queries for imported history, and the answers that a view shows with it.
//
// The totals of a view tell if its range has imported views. Only then does the view ask for their days and pages.

import { entries, figure, seconds, sum } from "../answers/answer";
import { addImportedPages, overlapStart, withoutOverlap } from "../answers/imported";
import type { Answers, Queries } from "../live";
import { STEP_SECONDS } from "../state/ranges";
import { IMPORTED_VIEWS } from "../state/schema";
import { stepStart } from "../state/zone";
import { ALL_URLS, type Scope, TOP_URLS, countOf, countQuery, filtersOf, withFilters } from "./index";

/** Pages of each side among which the top pages of both together are found. */
const CANDIDATES = 100;

/** Returns true if imported numbers fit a view. They have only whole days and pages. */
export function canShowImports(scope: Scope): boolean {
  const { site, schema, where, range } = scope;
  return (
    site !== "*" &&
    schema.measures.has(IMPORTED_VIEWS) &&
    countOf(scope) === "views" &&
    filtersOf(where).every(({ dimension }) => dimension === "url") &&
    range.start !== undefined &&
    [range.start, range.end ?? range.start].every((time) => stepStart(time, STEP_SECONDS["1d"]) === time)
  );
}

/** Returns the end of the imported views that count, or undefined if the range has none. */
export function importsEnd(scope: Scope, { totals, siteDays }: Answers): string | undefined {
  if (!canShowImports(scope) || !figure(totals, IMPORTED_VIEWS)) return undefined;
  return overlapStart(siteDays) ?? scope.range.to;
}

/** Returns the queries of a view with those for its imported views until `end`. */
export function withImportQueries(scope: Scope, ofView: Queries, end: string | undefined): Queries {
  const { totals, ended, urls, allUrls } = ofView;
  if (!totals || !canShowImports(scope)) return ofView;
  const measures = [...new Set([...totals.measures, IMPORTED_VIEWS])];
  const queries: Queries = { ...ofView, totals: { ...totals, measures } };
  // With equal measures, nodes count the past days once for both.
  if (ended) queries["ended"] = { ...ended, measures };
  if (end === undefined) return queries;

  const whole = countQuery(scope);
  const days = { ...whole, granularity: "1d", measures: ["views", IMPORTED_VIEWS] };
  queries["siteDays"] = { ...days, filters: [] };
  if (whole.filters.length > 0) queries["pageDays"] = days;
  if (scope.measure !== "views" || seconds(end) === scope.range.start) return queries;

  const pages = { ...whole, to: end, groupBy: ["url"], measures: [IMPORTED_VIEWS], limit: CANDIDATES };
  if (allUrls) queries["importedUrls"] = { ...pages, limit: ALL_URLS };
  // The other orders choose their pages by numbers that imports lack.
  if (urls?.limit === TOP_URLS) {
    const own = { ...urls, limit: CANDIDATES };
    queries["ownUrls"] = own;
    queries["importedUrls"] = pages;
    queries["ownOfImported"] = withFilters(own, { dimension: "url", rowsOf: { query: "importedUrls" } });
    queries["importedOfOwn"] = withFilters(pages, { dimension: "url", rowsOf: { query: "ownUrls" } });
  }
  return queries;
}

/** Adds the imported views to the lists of pages, and their days as the answer `imported`. */
export function withImportAnswers(answers: Answers): Answers {
  const { siteDays, pageDays = siteDays, urls, ownUrls, ownOfImported, importedUrls, importedOfOwn } = answers;
  const imported = siteDays && pageDays && withoutOverlap(pageDays, overlapStart(siteDays));
  if (sum(entries(imported), IMPORTED_VIEWS) === 0) return answers;
  const merged: Answers = { ...answers, imported };
  if (!importedUrls) return merged;

  const pages = [importedUrls, importedOfOwn].flatMap(entries);
  if (urls && ownUrls) {
    const top = addImportedPages(urls, pages, [importedUrls, ownOfImported, ownUrls].flatMap(entries));
    merged["urls"] = { ...top, rows: top.rows.slice(0, TOP_URLS) };
  }
  for (const name of ["allUrls", "byAddress", "byHeadline"]) {
    const list = answers[name];
    // A page that a complete list lacks has no own views.
    if (list) merged[name] = addImportedPages(list, pages, name === "allUrls" && !list.facts?.truncated ? pages : []);
  }
  return merged;
}
