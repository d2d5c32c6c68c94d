// Sites view: all sites side by side.

import { useMemo } from "preact/hooks";
import { ifComparable } from "../../answers/completeness";
import type { Queries, Query } from "../../live";
import { useScreenWithImports } from "../../parts/imported";
import { type Scope, countOf, filtersOf, hasActive } from "../../queries";
import { useScope } from "../../queries/scope";
import { seriesBy, sparkLabel } from "../traffic/url-table";
import { type Entry, entries, number, text } from "../../answers/answer";
import { AnswerFacts } from "../../parts/facts";
import { NONE, counted, exact, wordsAfter } from "../../text/format";
import { READING_NOW, measureTitle } from "../../text/measures";
import { Problems, type ViewProps } from "../../parts/problems";
import { atPace } from "../../answers/series";
import { Sparkline } from "../../parts/charts/sparkline";
import { Trend } from "../../parts/trend";
import { Export, moreRows } from "../../export/export";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { useOrder } from "../../parts/lists/order";
import { SortButton } from "../../parts/lists/sort";
import { linkTo } from "../../parts/link";
import { listedSites } from "../../state/sites";
import { readerFilters } from "../../state/readers";
import { IMPORTS_OF_SITES, addImportedTotals, importsBySite, uncomparedSites, useOwnDays } from "./imported";
import { ALL_SITES, MAX_SITES, forSitesInTotals } from "./limits";

function queriesOf(scope: Scope): Queries & { totals: Query } {
  const { range, where, audience, schema } = scope;
  const count = countOf(scope);
  const all = { site: "*", filters: filtersOf(where, audience), groupBy: ["site"], limit: ALL_SITES };
  const whole = { ...all, from: range.from, to: range.to };
  const visitors = audience === "people" && schema.measures.has("visitors") ? ["visitors"] : [];
  const queries: Queries & { totals: Query } = {
    totals: { ...whole, granularity: "all", measures: [count, ...visitors], limit: MAX_SITES },
    steps: forSitesInTotals({ ...whole, granularity: range.granularity, measures: [count] }),
  };
  if (hasActive(scope))
    queries["active"] = { ...all, from: "-5m", to: "now", granularity: "all", measures: ["active"] };
  if (range.compared)
    queries["ended"] = { ...all, ...range.compared, granularity: "all", measures: [count], versus: range.versus };
  return queries;
}

export function SitesView(props: ViewProps) {
  const { address, schema, sites, navigate } = props;
  const scope = useScope(address, schema);
  const screen = useScreenWithImports(IMPORTS_OF_SITES, props, { scope }, queriesOf(scope), { keepsComparisons: true });
  const read = screen.settings.scope;
  const { totals, steps, active, ended } = screen.answers;
  const count = countOf(read);
  const { words, versusLabel } = read.range;
  const ownDays = useOwnDays(read, screen.answers);
  const reported = { ...screen.reported, ...ownDays };
  const imports = useMemo(() => importsBySite({ ...screen.answers, ...ownDays }), [screen.answers, ownDays]);
  const lines = useMemo(() => {
    const inDays = { ...read.range, granularity: "1d" as const };
    const imported = [...imports.values()].flatMap(({ days }) => [...seriesBy(["site"], days, count, inDays)]);
    return new Map([...seriesBy(["site"], steps, count, read.range), ...imported]);
  }, [steps, imports, read]);
  const rows = addImportedTotals(totals, imports);
  const uncompared = uncomparedSites(screen.answers);
  const endedRows = entries(ifComparable(ended)).filter((row) => !uncompared.has(text(row, "site")));
  const [activeOf, endedOf, totalOf] = [entries(active), endedRows, rows].map(bySite) as [Sites, Sites, Sites];
  const isCut = totals?.facts?.truncated;
  const listsAll = isCut || Object.keys(address.where).length === 0;
  const names = listedSites([...new Set([...totalOf.keys(), ...(listsAll ? sites : [])])]);
  // A site without a row has no views only if the totals have all rows.
  const shown = isCut ? names.filter((site) => totalOf.has(site)) : names;
  const notice = [limitNotice(names.length - shown.length), screen.notice].filter(Boolean).join(" ") || undefined;
  const measures = totals?.columns.filter((column) => read.schema.measures.has(column)) ?? [];
  const allTotals = moreRows(totals, () => ({ ...queriesOf(read).totals, measures }));
  const { sorted, head } = useOrder(
    shown,
    { name: (site) => site, size: (site) => number(totalOf.get(site)?.[count]) },
    "size",
  );
  return (
    <div class={ownDays ? screen.class : "view is-old"} data-testid="sites-view">
      <div class="url-head">
        <h1>All sites</h1>
        <span class="muted wide-only">{words}</span>
        <SortButton title="Name" {...head("name")} />
        <SortButton title={measureTitle(count)} {...head("size")} />
        {ownDays && <Export name="Sites" scope={{ ...read, site: "*" }} rows={() => rows} all={allTotals} />}
      </div>
      <Problems {...screen} reported={reported} notice={notice} />
      <ul class="sites" {...useArrowKeys()}>
        {totals &&
          sorted.map((site) => {
            const line = lines.get(site);
            const imported = imports.get(site);
            const compared = imported ? imported.compared : endedOf.get(site);
            const visitors = active ? exact(number(activeOf.get(site)?.["active"]) ?? 0) : NONE;
            const total = exact(number(totalOf.get(site)?.[count]) ?? 0);
            const change = {
              site,
              where: readerFilters(address.where),
              view: "traffic",
              all: false,
              search: "",
            } as const;
            return (
              <li key={site}>
                <a
                  class="panel site-card"
                  data-testid="site-card"
                  data-site={site}
                  {...linkTo(address, change, navigate)}
                >
                  <h2>{site}</h2>
                  {hasActive(read) && (
                    <p class="site-now">
                      <b>{visitors}</b> {READING_NOW.toLowerCase()}
                    </p>
                  )}
                  {line ? (
                    <Sparkline values={atPace(line)} running={line.running} label={sparkLabel(line, count)} />
                  ) : (
                    <span class="spark" />
                  )}
                  <p class="site-total">
                    <span>
                      <b>{total}</b>{" "}
                      {wordsAfter(
                        total,
                        read.audience === "bots" ? "requests of bots" : measureTitle(count).toLowerCase(),
                      )}
                      {imported?.days && <span class="muted">, {exact(imported.views)} imported</span>}
                    </span>
                    {compared && (
                      <Trend
                        now={number(compared[count])}
                        then={number(compared[`versus.${count}`])}
                        versusLabel={versusLabel}
                        measure={count}
                        isLong
                      />
                    )}
                  </p>
                </a>
              </li>
            );
          })}
      </ul>
      <AnswerFacts facts={totals?.facts} answers={reported} />
    </div>
  );
}

function limitNotice(hiddenSites: number): string | undefined {
  if (hiddenSites === 0) return undefined;
  return `Only the ${MAX_SITES} largest sites have a card. To see ${counted(hiddenSites, "more sites")}, export all rows, or choose a site at the top and open Traffic.`;
}

type Sites = Map<string, Entry>;

function bySite(rows: Entry[]): Sites {
  return new Map(rows.map((row) => [text(row, "site"), row]));
}
