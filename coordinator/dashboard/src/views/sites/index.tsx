// Sites view: the table for a morning meeting, with one row for each site.

import { useMemo } from "preact/hooks";
import { type Entry, entries, number, text } from "../../answers/answer";
import { ifComparable } from "../../answers/completeness";
import { Export, moreRows } from "../../export/export";
import { AnswerFacts } from "../../parts/facts";
import { useScreenWithImports } from "../../parts/imported";
import { Problems, type ViewProps } from "../../parts/problems";
import { countOf } from "../../queries";
import { useScope } from "../../queries/scope";
import { shownSites, sitesTitle, splitSites } from "../../state/groups";
import { listedSites } from "../../state/sites";
import { counted } from "../../text/format";
import { seriesBy } from "../traffic/url-table";
import { IMPORTS_OF_SITES, addImportedTotals, importsBySite, uncomparedSites, useOwnDays } from "./imported";
import { MAX_SITES } from "./limits";
import { readDetails, siteQueries } from "./queries";
import { type SiteRow, SiteTable } from "./table";

export function SitesView(props: ViewProps) {
  const { address, schema, sites, navigate } = props;
  const scope = useScope({ ...address, site: shownSites(address) }, schema);
  const screen = useScreenWithImports(IMPORTS_OF_SITES, props, { scope }, siteQueries(scope), {
    keepsComparisons: true,
  });
  const read = screen.settings.scope;
  const { totals, steps, ended } = screen.answers;
  const count = countOf(read);
  const ownDays = useOwnDays(read, screen.answers);
  const reported = { ...screen.reported, ...ownDays };
  const imports = useMemo(() => importsBySite({ ...screen.answers, ...ownDays }), [screen.answers, ownDays]);
  const lines = useMemo(() => {
    const inDays = { ...read.range, granularity: "1d" as const };
    const imported = [...imports.values()].flatMap(({ days }) => [...seriesBy(["site"], days, count, inDays)]);
    return new Map([...seriesBy(["site"], steps, count, read.range), ...imported]);
  }, [steps, imports, read]);
  const withImports = addImportedTotals(totals, imports);
  const uncompared = uncomparedSites(screen.answers);
  const totalOf = bySite(withImports);
  const endedOf = bySite(entries(ifComparable(ended)).filter((row) => !uncompared.has(text(row, "site"))));
  const isCut = totals?.facts?.truncated;
  const listsAll = isCut || Object.keys(address.where).length === 0;
  const selected = splitSites(read.site, sites).filter((site) => sites.includes(site));
  const names = listedSites([...new Set([...totalOf.keys(), ...(listsAll ? selected : [])])]);
  // A site without a row has no views only if the totals have all rows.
  const shown = isCut ? names.filter((site) => totalOf.has(site)) : names;
  const notice = [limitNotice(names.length - shown.length), screen.notice].filter(Boolean).join(" ") || undefined;
  const measures = totals?.columns.filter((column) => read.schema.measures.has(column)) ?? [];
  const allTotals = moreRows(totals, () => ({ ...siteQueries(read).totals, measures }));
  const detailsOf = readDetails(screen.answers, read);
  const rows = shown.map((site): SiteRow => {
    const imported = imports.get(site);
    const details = detailsOf(site);
    return {
      ...details,
      // The usual knows no imported days.
      ...(imported && { standing: undefined, reason: undefined }),
      site,
      views: number(totalOf.get(site)?.[count]) ?? 0,
      importedViews: imported?.days && imported.views,
      line: lines.get(site),
      compared: imported ? imported.compared : endedOf.get(site),
    };
  });
  return (
    <div class={ownDays ? screen.class : "view is-old"} data-testid="sites-view">
      <div class="url-head">
        <h1>{sitesTitle(read.site)}</h1>
        <span class="muted wide-only">{read.range.words}</span>
        {ownDays && <Export name="Sites" scope={read} rows={() => withImports} all={allTotals} />}
      </div>
      <Problems {...screen} reported={reported} notice={notice} />
      {totals && <SiteTable rows={rows} scope={read} address={address} navigate={navigate} />}
      <AnswerFacts facts={totals?.facts} answers={reported} />
    </div>
  );
}

function limitNotice(hiddenSites: number): string | undefined {
  if (hiddenSites === 0) return undefined;
  return `Only the ${MAX_SITES} largest sites have a row. To see ${counted(hiddenSites, "more sites")}, export all rows, or choose a site at the top and open Traffic.`;
}

function bySite(rows: Entry[]): Map<string, Entry> {
  return new Map(rows.map((row) => [text(row, "site"), row]));
}
