// Table of the top URLs, with counts and sparklines. Each row links to the URL view.

import { useMemo } from "preact/hooks";
import type { Answer, Answers } from "../../live";
import { type Entry, entries, groupRows, number } from "../../answers/answer";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { Estimated } from "../../parts/facts";
import { byPage, keyOf, pageColumns, pageOf, readByline, readTitle } from "../../queries/pages";
import { exact } from "../../text/format";
import {
  READING_HINT,
  READING_NOW,
  READING_TIME,
  isPerCount,
  measureFormat,
  measureTitle,
  perCount,
} from "../../text/measures";
import { type Series, atPace, seriesOf } from "../../answers/series";
import { Sparkline } from "../../parts/charts/sparkline";
import { type Direction, SortHead } from "../../parts/lists/sort";
import type { Navigate } from "../../state/hooks";
import type { Address } from "../../state/address";
import { STEP_SECONDS } from "../../state/ranges";
import { IMPORTED_VIEWS, REVENUE_CENTS, isAdditive, readingMeasure } from "../../state/schema";
import {
  ORDER_TITLES,
  type PageOrder,
  gainOf,
  leadingMeasure,
  orderOf,
  orderedPages,
  sizeOf,
  withOrder,
} from "./page-orders";
import { type Scope, columnsOf, countOf } from "../../queries";
import { UrlName } from "./url-name";
import { nothingCounted } from "../../text/missing";

interface Props {
  answers: Answers;
  address: Address;
  scope: Scope;
  navigate: Navigate;
}

export function UrlTable({ answers, address, scope, navigate }: Props) {
  const { range, measure } = scope;
  const { urls, urlActive, urlSteps, urlNumbers: measured = urls } = answers;
  const keys = useArrowKeys();
  const order = orderOf(scope);
  const isRising = order === "rising";
  const active = useMemo(() => byPage(urlActive), [urlActive]);
  const lines = useMemo(() => seriesBy(pageColumns(scope), urlSteps, measure, range), [urlSteps, measure, range]);
  const numbers = useMemo(() => byPage(measured), [measured]);
  const columns = shownColumns(scope, columnsOf(scope), entries(measured));
  const pages = orderedPages(scope, answers);
  // The bar shows what the pages are ordered by.
  const most = Math.max(...pages.map((row) => sizeOf(scope, row)), 0) || 1;
  /** The table has only the first pages, so another order is another query. */
  function head(column: string): Head {
    const wanted = isPerCount(column) ? "longest" : "top";
    const isCurrent = wanted === order && (wanted !== "top" || column === measure);
    const chart = wanted === "top" && { measure: column === countOf(scope) ? "" : column };
    return {
      direction: isCurrent ? "descending" : undefined,
      onSort: () => navigate((address) => ({ ...withOrder(wanted)(address), ...chart })),
    };
  }
  if (!urls) return null;
  // The curves have only own views, so the imported part takes their place.
  const hasImports = urls.columns.includes(IMPORTED_VIEWS) && !columns.includes(IMPORTED_VIEWS);
  if (pages.length === 0) return <p class="nothing">{emptyText(order, scope)}</p>;
  return (
    <div class="table-scroll">
      <table class="data top-pages" {...keys}>
        <caption class="hidden">
          {ORDER_TITLES[order].title}, {range.words}
        </caption>
        <thead>
          <tr>
            <th scope="col" class="name">
              Page
            </th>
            {isRising && (
              <th scope="col" title="Views of the last 30 minutes beyond those of the 30 minutes before">
                Gained
              </th>
            )}
            <NumberHeads scope={scope} columns={columns} head={head} />
            {urlActive && (
              <th scope="col" class="wide-only" title={READING_HINT}>
                {READING_NOW}
              </th>
            )}
            <th scope="col" class="wide-only">
              {hasImports ? "Imported views" : range.label}
            </th>
          </tr>
        </thead>
        <tbody>
          {pages.map((found) => {
            const row = numbers.get(keyOf(found)) ?? {};
            const page = pageOf(found);
            const key = keyOf(found);
            const line = lines.get(key);
            const share = sizeOf(scope, found) / most;
            return (
              <tr key={key} data-testid="url-row" data-url={page.url}>
                <th scope="row" class="name">
                  <UrlName
                    page={page}
                    title={readTitle(found, pages)}
                    byline={readByline(found)}
                    share={share}
                    address={address}
                    navigate={navigate}
                  />
                </th>
                {isRising && <Gain row={found} count={countOf(scope)} />}
                <NumberCells row={row} answer={measured} scope={scope} columns={columns} />
                {urlActive && (
                  <td class="wide-only" data-testid="active-of">
                    {exact(number(active.get(key)?.[readingMeasure(scope.schema)]) ?? 0)}
                  </td>
                )}
                <td class="wide-only">
                  {hasImports ? (
                    exact(number(found[IMPORTED_VIEWS]))
                  ) : line ? (
                    <Sparkline values={atPace(line)} running={line.running} label={sparkLabel(line, measure)} />
                  ) : (
                    <span class="spark" />
                  )}
                </td>
              </tr>
            );
          })}
        </tbody>
      </table>
    </div>
  );
}

function emptyText(order: PageOrder, scope: Scope): string {
  if (order === "rising") return "No page is gaining readers: the last 30 minutes were like the 30 minutes before.";
  if (order === "evergreen") return "No story was read after its first 30 days.";
  if (order === "longest") return "No page has enough views with a known reading time. Tidemark’s tracker measures it.";
  return nothingCounted(scope);
}

/** Cell with the growth of a page. */
function Gain({ row, count }: { row: Entry; count: string }) {
  const [now, before] = [row[count], row[`usual.${count}`]].map((cell) => exact(number(cell)));
  return (
    <td data-testid="gain">
      <span class="change" title={`${now} in the last 30 minutes, and ${before} in the 30 minutes before`}>
        +{exact(gainOf(row, count))}
      </span>
    </td>
  );
}

/**
 * Returns the measures with a column. Without any times, their columns would only take space from the names of the
 * pages.
 */
export function shownColumns(scope: Scope, columns: string[], rows: Entry[]): string[] {
  return columns.filter(
    (name) => name === scope.measure || !name.includes("_ms") || rows.some((row) => number(row[name])),
  );
}

interface Head {
  direction: Direction | undefined;
  onSort: () => void;
}

interface NumberProps {
  scope: Scope;
  columns: string[];
}

/** Headers of the measures, for both tables of URLs. */
export function NumberHeads({ scope, columns, head }: NumberProps & { head: (column: string) => Head }) {
  return (
    <>
      {columns.map((name) => (
        <SortHead
          key={name}
          class={name === countOf(scope) || name === leadingMeasure(scope) ? "" : "wide-only"}
          {...heading(name, scope)}
          {...head(name)}
        />
      ))}
    </>
  );
}

function heading(measure: string, scope: Scope): { title: string; hint?: string } {
  if (isPerCount(measure)) return { title: READING_TIME, hint: "Average time that a reader spent on the page" };
  return { title: scope.audience === "bots" ? "Requests" : measureTitle(measure) };
}

/** Cells of the measures, for both tables of URLs. */
export function NumberCells({ row, answer, scope, columns }: NumberProps & { row: Entry; answer: Answer | undefined }) {
  const count = countOf(scope);
  return (
    <>
      {columns.map((name) => (
        <td
          key={name}
          class={name === count ? "number" : name === leadingMeasure(scope) ? "" : "wide-only"}
          data-testid={name === count ? "views" : name}
        >
          {Boolean(row[name]) && <Estimated answer={answer} measure={name} value={number(row[name])} />}
          {measureFormat(name)(perCount(name, number(row[name]), number(row[count])))}
        </td>
      ))}
    </>
  );
}

/** Returns a series for each value of these columns, all with the same steps. */
export function seriesBy(
  columns: string[],
  answer: Answer | undefined,
  measure: string,
  range: Scope["range"],
): Map<string, Series> {
  const lines = new Map<string, Series>();
  if (!answer) return lines;
  const places = columns.map((column) => answer.columns.indexOf(column));
  const rowsOf = groupRows(answer.rows, (row) => places.map((at) => String(row[at] ?? "")).join(""));
  const options = {
    column: measure,
    range,
    step: STEP_SECONDS[range.granularity],
    absent: isAdditive(measure) ? 0 : null,
    nowSeconds: Date.now() / 1_000,
  } as const;
  for (const [value, rows] of rowsOf) {
    const series = seriesOf({ ...answer, rows }, options);
    // A sparkline would draw a step with several currencies as 0.
    if (measure !== REVENUE_CENTS || !series.now.includes(null)) lines.set(value, series);
  }
  return lines;
}

export function sparkLabel({ now, running }: Series, measure: string): string {
  const ended = now.slice(0, running).map((value) => value ?? 0);
  const format = measureFormat(measure);
  return `Highest ${format(Math.max(0, ...ended))}, latest ${format(ended.at(-1) ?? 0)}`;
}
