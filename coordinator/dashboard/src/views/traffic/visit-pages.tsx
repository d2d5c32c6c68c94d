// Panel of the pages on which visits began or ended.

import type { Answer, Queries, Query } from "../../live";
import { type Entry, entries, number, text } from "../../answers/answer";
import { Export, moreRows } from "../../export/export";
import { Gap } from "../../parts/facts";
import { keyOf, pageOf, readTitle } from "../../queries/pages";
import { exact } from "../../text/format";
import { measureFormat } from "../../text/measures";
import { memo } from "../../parts/memo";
import { SortHead } from "../../parts/lists/sort";
import type { Address } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { MORE_VALUES, type Scope, TOP_VALUES, pagesQuery } from "../../queries";
import { UrlName } from "./url-name";

/** Name of the panel in the address, and of its queries. */
export const PANEL = "visits";
/** Name of the order in the address. */
export const ORDER = "visits.order";
/** Number of visits or views from which a rate is that of a page, and not of a few readers. */
const ENOUGH = 10;

interface VisitTable {
  name: "entry" | "exit";
  title: string;
  /** Number of visits, and the ratio beside it. */
  count: "visits" | "exits";
  rate: "bounce_rate" | "exit_rate";
  /** Denominator of the ratio, and its name. */
  base: "visits" | "visit_views";
  baseName: string;
  heads: [count: string, rate: string];
  /** Explains the ratio. */
  hint: string;
}

const TABLES: VisitTable[] = [
  {
    name: "entry",
    title: "Entry pages",
    count: "visits",
    rate: "bounce_rate",
    base: "visits",
    baseName: "visits",
    heads: ["Visits", "Bounce rate"],
    hint: "Share of the visits that began on this page and ended without a second page",
  },
  {
    name: "exit",
    title: "Exit pages",
    count: "exits",
    rate: "exit_rate",
    base: "visit_views",
    baseName: "views",
    heads: ["Exits", "Exit rate"],
    hint: "Share of the views of this page after which the visit ended",
  },
];

/** Returns the tables to choose from: none for bots, for a single page, and without the measures of visits. */
export function visitTables({ schema, audience, where }: Scope): VisitTable[] {
  const hasBoth = TABLES.every(({ count, rate }) => schema.measures.has(count) && schema.measures.has(rate));
  return !hasBoth || audience === "bots" || where["url"] ? [] : TABLES;
}

function tableOf(scope: Scope): VisitTable | undefined {
  return visitTables(scope).find(({ name }) => name === scope.panels[PANEL]);
}

function isByRate({ panels }: Scope): boolean {
  return panels[ORDER] === "rate";
}

/** Returns the queries of the panel. */
export function visitPagesQueries(scope: Scope, opened: string): Queries {
  const table = tableOf(scope);
  const limit = opened === PANEL || isByRate(scope) ? MORE_VALUES : TOP_VALUES + 1;
  return table ? { "visits.pages": tableQuery(scope, table, limit) } : {};
}

function tableQuery(scope: Scope, { count, rate, base }: VisitTable, limit: number): Query {
  // The highest rates are those of pages with a single reader, so the browser sorts the most read pages by their rate.
  const orderBy = isByRate(scope) ? base : count;
  return pagesQuery(scope, [...new Set([count, rate, orderBy])], limit, orderBy);
}

/** Returns the pages of the chosen table. Events without visits have pages as well. */
function visitPagesOf(answer: Answer | undefined, scope: Scope): Entry[] {
  const table = tableOf(scope);
  if (!table) return [];
  if (!isByRate(scope)) return entries(answer).filter((row) => number(row[table.count]));
  const rateOf = (row: Entry) => number(row[table.rate]) ?? 0;
  return entries(answer)
    .filter((row) => (number(row[table.base]) ?? 0) >= ENOUGH)
    .sort((a, b) => rateOf(b) - rateOf(a));
}

interface Props {
  pages: Answer | undefined;
  address: Address;
  scope: Scope;
  isOpened: boolean;
  onOpened: (name: string) => void;
  navigate: Navigate;
}

export const VisitPages = memo(({ pages, address, scope, isOpened, onOpened, navigate }: Props) => {
  const table = tableOf(scope);
  const rows = visitPagesOf(pages, scope);
  const keys = useArrowKeys();
  if (!table) return null;
  const hasVisits = entries(pages).some((row) => number(row[table.count]));
  const { count, rate, title, heads, hint, baseName } = table;
  const isRanked = isByRate(scope);
  const sort = (order: Record<string, string>) =>
    navigate(({ panels: { [ORDER]: _, ...panels } }) => ({ panels: { ...panels, ...order } }), "replace");
  const sortedBy = isRanked ? rate : count;
  const most = number(rows[0]?.[sortedBy]) || 1;
  return (
    <section class="panel" aria-label={title} data-testid="visit-pages" data-panel={PANEL}>
      <div class="panel-head">
        <h2>{title}</h2>
        {rows.length > 0 && (
          <Export
            name={title}
            scope={scope}
            rows={() => rows}
            all={isRanked ? undefined : moreRows(pages, () => tableQuery(scope, table, MORE_VALUES))}
          />
        )}
      </div>
      <Gap answer={pages} />
      {pages?.facts?.complete && !hasVisits && <p class="nothing">No visits were counted in this time range.</p>}
      <div class={isOpened ? "entries opened" : "entries"} hidden={!hasVisits}>
        <table class="data" {...keys}>
          <thead>
            <tr>
              <th scope="col" class="name">
                Page
              </th>
              <SortHead title={heads[0]} direction={isRanked ? undefined : "descending"} onSort={() => sort({})} />
              <SortHead
                title={heads[1]}
                hint={hint}
                direction={isRanked ? "descending" : undefined}
                onSort={() => sort({ [ORDER]: "rate" })}
              />
            </tr>
          </thead>
          <tbody>
            {(isOpened ? rows : rows.slice(0, TOP_VALUES)).map((row) => (
              <tr key={keyOf(row)} data-testid="visit-page" data-url={text(row, "url")}>
                <th scope="row" class="name">
                  <UrlName
                    page={pageOf(row)}
                    title={readTitle(row, rows)}
                    share={(number(row[sortedBy]) ?? 0) / most}
                    address={address}
                    navigate={navigate}
                  />
                </th>
                <td class="number">{exact(number(row[count]))}</td>
                <td>{measureFormat(rate)(number(row[rate]))}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {isRanked && hasVisits && (
        <p class="facts">
          Pages with at least {ENOUGH} {baseName}
          {pages?.facts?.truncated && `, of the ${MORE_VALUES} with the most`}
          {rows.length === 0 && ": none yet"}
        </p>
      )}
      <div class="panel-foot">
        {(rows.length > TOP_VALUES || isOpened) && (
          <button
            type="button"
            class="small-button"
            aria-expanded={isOpened}
            onClick={() => onOpened(isOpened ? "" : PANEL)}
          >
            {isOpened ? "Show less" : "Show all"}
          </button>
        )}
      </div>
    </section>
  );
});
