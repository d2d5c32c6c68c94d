// Imported days of all sites side by side.

import { type Entry, entries, sum, text } from "../../answers/answer";
import { ifComparable } from "../../answers/completeness";
import { VERSUS, allViews, withRows } from "../../answers/imported";
import type { Answer, Answers, Queries } from "../../live";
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
      const bySite = probes.map(([name, probe]) => [name, { ...totals, filters: [], ...probe, site: "*" }]);
      return { ...ofView, ...Object.fromEntries(bySite) };
    }
    const queries: Queries = withImportMeasure(ofView);
    if (!ends) return queries;
    const days = { ...totals, granularity: "1d", measures: ["views", IMPORTED_VIEWS] };
    return { ...queries, siteDays: days, siteVersus: { ...days, ...compared } };
  },
  addAnswers: (answers) => answers,
};

export interface SiteImports {
  views: number;
  /** Own and imported views of each day. Undefined if the range has no imported ones. */
  days: Answer | undefined;
  /** Views of the range and of the earlier period. Undefined if these cannot be compared. */
  compared: Entry | undefined;
}

/** Returns the sites whose range or earlier period has imported days. */
export function importsBySite({ siteDays, siteVersus }: Answers): Map<string, SiteImports> {
  const sites = new Map<string, SiteImports>();
  for (const site of sitesWithImports([siteDays, siteVersus])) {
    const { imported, importedEnded } = withImportAnswers({
      siteDays: ofSite(siteDays, site),
      siteVersus: ofSite(siteVersus, site),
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
export function probedSites(answers: Answers): Set<string> {
  return sitesWithImports(PROBES.map((name) => answers[name]));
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
