// Imported days of all sites side by side.
//
// The view counts in the days of all its sites together. An imported day has the same date there as on its site, but an own view may not.
// So the site's own days decide where its imported days end, as they do in Traffic.

import { type Entry, entries, seconds, sum, text } from "../../answers/answer";
import { ifComparable } from "../../answers/completeness";
import { VERSUS, allViews, withRows } from "../../answers/imported";
import type { Answer, Answers, Queries, Query } from "../../live";
import { usePolled } from "../../live/polled";
import type { Scope } from "../../queries";
import {
  type ImportPlan,
  PROBES,
  comparedDays,
  fitsImports,
  hasImportedViews,
  probeQueries,
  withImportAnswers,
  withImportMeasure,
} from "../../queries/imported";
import { IMPORTED_VIEWS } from "../../state/schema";
import { dateOf, startOfDay, timeText } from "../../state/zone";
import { ALL_SITES, forSitesInTotals } from "./limits";

const BY_DAY = { granularity: "1d", measures: ["views", IMPORTED_VIEWS] };

function canShowImports(scope: Scope): boolean {
  return fitsImports(scope) && Object.keys(scope.where).length === 0;
}

export const IMPORTS_OF_SITES: ImportPlan = {
  findEnds: (_, answers) => (hasImportedViews(answers) ? {} : undefined),
  addQueries(scope, ofView, ends) {
    const { totals } = ofView;
    const compared = comparedDays(scope.range);
    if (!totals) return ofView;
    if (!canShowImports(scope) || !compared) {
      const probes = Object.entries(probeQueries(scope));
      const bySite = probes.map(([name, probe]) => [
        name,
        { ...totals, filters: [], ...probe, site: totals.site, limit: ALL_SITES },
      ]);
      return { ...ofView, ...Object.fromEntries(bySite) };
    }
    const queries: Queries = withImportMeasure(ofView);
    if (!ends) return queries;
    const days = forSitesInTotals({ ...totals, ...BY_DAY });
    return { ...queries, siteDays: days, siteVersus: { ...days, ...compared } };
  },
  addAnswers: (answers) => answers,
};

/** Returns the days of each site with imported views, in the zone of that site. Undefined until all have arrived. */
export function useOwnDays({ range }: Scope, { totals, ended }: Answers): Answers | undefined {
  const queries: Queries = {};
  const inTotals = sitesIn(totals);
  for (const site of [...sitesWithImports([totals, ended])].filter((site) => inTotals.has(site)).sort()) {
    queries[`days.${site}`] = inSiteZone(site, { from: range.from, to: range.to });
    queries[`versus.${site}`] = inSiteZone(site, { ...comparedDays(range) });
  }
  // A new import must not wait for the next poll.
  return usePolled(queries, `${sum(entries(totals), IMPORTED_VIEWS)} ${sum(entries(ended), VERSUS + IMPORTED_VIEWS)}`);
}

/** Returns the query for the same dates of one site. The server reads a date in the zone of that site. */
function inSiteZone(site: string, period: Pick<Query, "from" | "to" | "versus">): Query {
  const [from = "", to = ""] = [period.from, period.to].map((time) => (time === "now" ? time : dateOf(seconds(time))));
  return { ...period, ...BY_DAY, site, from, to };
}

/** Returns a site's own days with the times that their dates have in the view. A failed query has none. */
function inViewZone(days: Answer | undefined): Answer | undefined {
  const rows = entries(days).map((row) => ({ ...row, time: timeText(startOfDay(text(row, "time").slice(0, 10))) }));
  return days && rows.length > 0 ? withRows(days, days.columns, rows) : undefined;
}

export interface SiteImports {
  views: number;
  /** Own and imported views of each day. Undefined if the range has no imported ones. */
  days: Answer | undefined;
  /** Views of the range and of the earlier period. Undefined if these cannot be compared. */
  compared: Entry | undefined;
}

/** Returns the sites whose range or earlier period has imported days. */
export function importsBySite(answers: Answers): Map<string, SiteImports> {
  const { siteDays, siteVersus } = answers;
  const sites = new Map<string, SiteImports>();
  for (const site of sitesWithImports([siteDays, siteVersus])) {
    const pageDays = ofSite(siteDays, site);
    const pageVersus = ofSite(siteVersus, site);
    const { imported, importedEnded } = withImportAnswers({
      pageDays,
      pageVersus,
      siteDays: inViewZone(answers[`days.${site}`]) ?? pageDays,
      siteVersus: inViewZone(answers[`versus.${site}`]) ?? pageVersus,
    });
    if (!imported && !importedEnded) continue;
    const days = entries(imported).map((row) => ({ ...row, views: allViews([row]) }));
    sites.set(site, {
      views: sum(days, IMPORTED_VIEWS),
      days: imported && withRows(imported, imported.columns, days),
      compared: entries(ifComparable(importedEnded))[0],
    });
  }
  return sites;
}

/** Returns the sites whose imported days the view leaves out. */
export function uncomparedSites(answers: Answers): Set<string> {
  const inTotals = sitesIn(answers["totals"]);
  const withoutDays = [...sitesWithImports([answers["ended"]])].filter((site) => !inTotals.has(site));
  return new Set([...sitesWithImports(PROBES.map((name) => answers[name])), ...withoutDays]);
}

function sitesIn(answer: Answer | undefined): Set<string> {
  return new Set(entries(answer).map((row) => text(row, "site")));
}

function sitesWithImports(answers: (Answer | undefined)[]): Set<string> {
  const rows = answers.flatMap(entries).filter((row) => row[IMPORTED_VIEWS] || row[VERSUS + IMPORTED_VIEWS]);
  return new Set(rows.map((row) => text(row, "site")));
}

function ofSite(answer: Answer | undefined, site: string): Answer | undefined {
  const at = answer?.columns.indexOf("site") ?? 0;
  return answer && { ...answer, rows: answer.rows.filter((row) => row[at] === site) };
}

/** Returns the totals with the imported views in their views. Their own column stays only if a site has some. */
export function addImportedTotals(totals: Answer | undefined, imports: Map<string, SiteImports>): Entry[] {
  const hasImports = [...imports.values()].some(({ views }) => views > 0);
  return entries(totals).map(({ [IMPORTED_VIEWS]: _stored, ...row }) => {
    const imported = imports.get(text(row, "site"))?.views ?? 0;
    return hasImports ? { ...row, views: sum([row], "views") + imported, [IMPORTED_VIEWS]: imported } : row;
  });
}
