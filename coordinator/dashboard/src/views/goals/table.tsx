// Card with the conversions of a goal by one dimension.
//
// Does not own: the numbers (rows.ts), the names of rows and the choice of the dimension (cards.tsx).

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Export } from "../../export/export";
import type { Answer } from "../../live";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { Gap } from "../../parts/facts";
import { useOrder } from "../../parts/lists/order";
import { SortHead } from "../../parts/lists/sort";
import type { Scope } from "../../queries";
import { NONE, exact } from "../../text/format";
import { valueName } from "../../text/names";
import type { Goal } from "./goal";
import { addMoney, formatMoney, inWholeUnits } from "./money";
import { type GoalRow, summed } from "./rows";

const FIRST_ROWS = 7;
const RATE = new Intl.NumberFormat("en", { style: "percent", maximumSignificantDigits: 2 });

export function formatRate(rate: number | null): string {
  return rate === null ? NONE : RATE.format(rate);
}

interface Props {
  scope: Scope;
  goal: Goal;
  dimension: string;
  /** Heading of the names. */
  title: string;
  tabs: ComponentChildren;
  answer: Answer | undefined;
  rows: GoalRow[];
  hasHeadlines?: boolean;
  /** Returns the content of a row's first cell. `share` is its size beside the largest row. */
  name: (row: GoalRow, share: number) => ComponentChildren;
  /** Notes below the table. */
  children?: ComponentChildren;
}

export function GoalTable({
  scope,
  goal,
  dimension,
  title,
  tabs,
  answer,
  rows,
  hasHeadlines = false,
  name,
  children,
}: Props) {
  const [isOpened, setOpened] = useState(false);
  const currencies = [...addMoney(rows.flatMap((row) => [...row.revenue])).keys()];
  const { sorted, head } = useOrder(
    rows.filter(({ remainder }) => remainder === undefined),
    {
      name: ({ value, byline }) => byline?.title || valueName(dimension, value),
      conversions: (row) => row.conversions,
      converting: (row) => row.converting,
      rate: (row) => row.rate,
      revenue: (row) => row.revenue.get(currencies[0] ?? ""),
    },
    "conversions",
  );
  const keys = useArrowKeys();
  const remainders = rows.filter(({ remainder }) => remainder !== undefined);
  const folded = isOpened ? [] : sorted.slice(FIRST_ROWS);
  const shown =
    folded.length > 1
      ? [...sorted.slice(0, FIRST_ROWS), { remainder: `${exact(folded.length)} more`, ...summed(folded) }]
      : sorted;
  const most = Math.max(1, ...sorted.map((row) => row.conversions));
  const hasVisitors = rows.some((row) => row.converting !== null);
  const hasRates = rows.some((row) => row.rate !== null);
  const savedRow = (row: GoalRow) => ({
    ...(hasHeadlines && { headline: row.byline?.title ?? "" }),
    [title]: row.remainder ?? valueName(dimension, row.value),
    conversions: row.conversions,
    ...(hasVisitors && { converting_visitors: row.converting, conversion_rate: row.rate }),
    ...Object.fromEntries(
      currencies.map((currency) => [
        `revenue ${currency}`.trim(),
        inWholeUnits(row.revenue.get(currency) ?? 0, currency),
      ]),
    ),
  });
  return (
    <section class="panel goal-table" aria-label={`By ${title.toLowerCase()}`} data-testid={`goal-${dimension}`}>
      <div class="panel-head">
        {tabs}
        {rows.length > 0 && (
          <Export
            name={`${goal.name} by ${title.toLowerCase()}`}
            scope={scope}
            rows={() => [...sorted, ...remainders].map(savedRow)}
          />
        )}
      </div>
      <Gap answer={answer} />
      <table class="data" hidden={rows.length === 0} {...keys}>
        <thead>
          <tr>
            <SortHead title={title} class="name" {...head("name")} />
            <SortHead title="Conversions" {...head("conversions")} />
            {hasVisitors && (
              <SortHead title="Visitors" hint="Visitors who converted" class="roomy" {...head("converting")} />
            )}
            {hasRates && <SortHead title="Rate" hint="Share of its visitors who converted" {...head("rate")} />}
            {currencies.length > 0 && (
              <SortHead title="Revenue" class={hasRates ? "wide-only" : ""} {...head("revenue")} />
            )}
          </tr>
        </thead>
        <tbody>
          {[...shown, ...remainders].map((row) => (
            <tr
              key={`${row.remainder} ${row.value}`}
              class={row.remainder && "muted"}
              data-testid="goal-row"
              data-value={row.value}
            >
              <th scope="row" class="name">
                {row.remainder ?? name(row, row.conversions / most)}
              </th>
              <td class="number" data-testid="conversions">
                {exact(row.conversions)}
              </td>
              {hasVisitors && <td class="roomy">{exact(row.converting)}</td>}
              {hasRates && <td>{formatRate(row.rate)}</td>}
              {currencies.length > 0 && (
                <td class={hasRates ? "wide-only money" : "money"}>{formatMoney(row.revenue)}</td>
              )}
            </tr>
          ))}
        </tbody>
      </table>
      <div class="panel-foot facts">
        {sorted.length > FIRST_ROWS + 1 && (
          <button type="button" class="small-button" aria-expanded={isOpened} onClick={() => setOpened(!isOpened)}>
            {isOpened ? "Show less" : "Show all"}
          </button>
        )}
        {children}
      </div>
    </section>
  );
}
