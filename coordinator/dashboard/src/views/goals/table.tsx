// Card with the conversions of a goal by one dimension.

import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Export } from "../../export/export";
import type { Answer } from "../../live";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { REACHED } from "../../queries/goals";
import { Estimated, Gap } from "../../parts/facts";
import { useOrder } from "../../parts/lists/order";
import { SortHead } from "../../parts/lists/sort";
import type { Scope } from "../../queries";
import { exact, roughShare } from "../../text/format";
import { valueName } from "../../text/names";
import type { Goal } from "./goal";
import { addMoney, formatMoney, inWholeUnits } from "../../answers/money";
import { type GoalRow, OTHERS, summed } from "./rows";
import { hasSeveral } from "../../state/groups";

const FIRST_ROWS = 7;
/** Rows that a click adds. A browser needs seconds to draw ten thousand. */
const MORE_ROWS = 2_000;

/** Returns the first rows, the large ones without a conversion, one for all further ones, and the remainders. */
function fold(sorted: GoalRow[], length: number, remainders: GoalRow[], count?: number): GoalRow[] {
  const shown = sorted.filter((row, at) => at < length || row.isUnconverted);
  const folded = sorted.slice(length).filter((row) => !row.isUnconverted);
  if (folded.length <= 1) return [...sorted, ...remainders];
  const others = remainders.filter(({ remainder }) => remainder === OTHERS);
  const total = others.length > 0 ? count : sorted.length;
  return [
    ...shown,
    { ...summed([...folded, ...others]), remainder: total ? `${exact(total - shown.length)} more` : OTHERS },
    ...remainders.filter((row) => !others.includes(row)),
  ];
}

interface Props {
  scope: Scope;
  goal: Goal;
  dimension: string;
  /** Heading of the names. */
  title: string;
  tabs: ComponentChildren;
  answer: Answer | undefined;
  /** Visitors of the rows without a conversion. */
  unconverted?: Answer | undefined;
  rows: GoalRow[];
  /** Set if `rows` are only the first ones. */
  all?: { count: number | undefined; load: () => Promise<GoalRow[]> } | undefined;
  /** Gets true while the list is opened or sorted. */
  onAll?: ((needsAll: boolean) => void) | undefined;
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
  unconverted,
  rows,
  all,
  onAll,
  hasHeadlines = false,
  name,
  children,
}: Props) {
  const [length, setLength] = useState(FIRST_ROWS);
  const currencies = [...addMoney(rows.flatMap((row) => [...row.revenue])).keys()];
  const { sorted, head, isChosen } = useOrder(
    rows.filter(({ remainder }) => remainder === undefined),
    {
      name: ({ value, byline }) => byline?.title || valueName(dimension, value),
      conversions: (row) => row.conversions,
      converting: (row) => row.converting,
      reached: (row) => row.reached,
      rate: (row) => row.rate,
      revenue: (row) => row.revenue.get(currencies[0] ?? ""),
    },
    "conversions",
  );
  const keys = useArrowKeys();
  const remainders = rows.filter(({ remainder }) => remainder !== undefined);
  const isOpened = length > FIRST_ROWS;
  useEffect(() => onAll?.(isOpened || isChosen), [onAll, isOpened, isChosen]);
  const most = sorted.reduce((most, row) => Math.max(most, row.conversions), 1);
  const hasVisitors = rows.some((row) => row.converting !== null);
  const hasRates = rows.some((row) => row.rate !== null);
  const savedRow = (row: GoalRow) => ({
    ...(hasHeadlines && hasSeveral(scope.site) && { site: row.site ?? "" }),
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
            all={all && (async () => (await all.load()).map(savedRow))}
          />
        )}
      </div>
      <Gap answer={answer} />
      <table class="data" hidden={rows.length === 0} {...keys}>
        <thead>
          <tr>
            <SortHead title={title} class="name" {...head("name")} />
            <SortHead title="Conversions" {...head("conversions")} />
            {hasVisitors && !hasRates && <SortHead title="Converting visitors" class="roomy" {...head("converting")} />}
            {hasRates && (
              <SortHead
                title="Visitors"
                hint="All its visitors, whether or not they converted"
                class="roomy"
                {...head("reached")}
              />
            )}
            {hasRates && (
              <SortHead title="Rate" hint="Share of its visitors who converted, once or more" {...head("rate")} />
            )}
            {currencies.length > 0 && <SortHead title="Revenue" {...head("revenue")} />}
          </tr>
        </thead>
        <tbody>
          {fold(sorted, length, remainders, all?.count).map((row) => (
            <tr
              key={`${row.remainder} ${row.site} ${row.value}`}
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
              {hasRates && (
                <td class="roomy">
                  <Estimated
                    answer={row.isUnconverted ? unconverted : answer}
                    measure={row.isUnconverted ? "visitors" : REACHED}
                    value={row.reached}
                  />
                  {exact(row.reached)}
                </td>
              )}
              {hasVisitors && !hasRates && <td class="roomy">{exact(row.converting)}</td>}
              {hasRates && <td>{roughShare(row.rate)}</td>}
              {currencies.length > 0 && <td class="money">{formatMoney(row.revenue)}</td>}
            </tr>
          ))}
        </tbody>
      </table>
      <div class="panel-foot facts">
        {sorted.length > FIRST_ROWS + 1 && (
          <button
            type="button"
            class="small-button"
            aria-expanded={isOpened}
            onClick={() => setLength(isOpened ? FIRST_ROWS : MORE_ROWS)}
          >
            {isOpened ? "Show less" : "Show all"}
          </button>
        )}
        {isOpened && sorted.length > length + 1 && (
          <button type="button" class="small-button" onClick={() => setLength(length + MORE_ROWS)}>
            Show more
          </button>
        )}
        {children}
      </div>
    </section>
  );
}
