// Days view: two days of a site side by side.
//
// Owns: the choice of the days, their queries and tables. Does not own: the comparison with another product (compare).

import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import type { Answer, Queries } from "../../live";
import { useScreen } from "../../parts/screen";
import { LAST_MINUTES, type Scope, countOf, countQuery, figuresOf, pagesQuery, valuesQuery } from "../../queries";
import { pageOf, readTitle } from "../../queries/pages";
import { hasOnlyReturns, withReturns } from "../../queries/returns";
import { useScope } from "../../queries/scope";
import { ORIGIN } from "../now/rows";
import { UrlName } from "../traffic/url-name";
import { type Entry, entries, hasValues, number, text, trend } from "../../answers/answer";
import { Export } from "../../export/export";
import { Chart } from "../../parts/charts/chart";
import { ifComparable, ifComplete } from "../../answers/completeness";
import { AnswerFacts, Pending } from "../../parts/facts";
import { NONE, exact } from "../../text/format";
import { countName, isPerCount, measureFormat, measureTitle, perCount } from "../../text/measures";
import { valueName } from "../../text/names";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { useOrder } from "../../parts/lists/order";
import { SortHead } from "../../parts/lists/sort";
import { Problems, type ViewProps } from "../../parts/problems";
import { seriesOf } from "../../answers/series";
import { Trend } from "../../parts/trend";
import { toggleFilter } from "../../state/address";
import { useNow, useToday } from "../../state/hooks";
import { STEP_SECONDS, comparedDates, rangeOf } from "../../state/ranges";
import { isAdditive } from "../../state/schema";
import { siteFormat, startOfDay } from "../../state/zone";
import { DayPanel, dayQueries } from "../../parts/usual/day-panel";

const ROWS = 12;
const CHART_HEIGHT = 220;
const DAY_MS = 86_400_000;

interface Days {
  /** Settings with the range of the later day. */
  scope: Scope;
  later: string;
  earlier: string;
  /** False if the earlier day is queried only as a whole. */
  hasHours: boolean;
}

function queriesOf({ scope, later, earlier, hasHours }: Days): Queries {
  const { range, schema } = scope;
  const versus = `${(Date.parse(later) - Date.parse(earlier)) / DAY_MS}d`;
  const day = countQuery(scope);
  const queries: Queries = {
    totals: { ...day, measures: figuresOf(scope), versus },
    pages: { ...pagesQuery(scope, day.measures, ROWS), versus },
    ...dayQueries(scope, later, range.end !== undefined),
  };
  if (hasHours) queries["hours"] = { ...day, granularity: "1h", versus };
  const sources = ORIGIN.filter((name) => schema.dimensions.includes(name));
  for (const [at, name] of sources.entries())
    queries[name] = { ...valuesQuery(scope, name, ROWS), versus, fallbackFor: sources[at - 1] };
  if (countOf(scope) === "views" && schema.measures.has("visit_views"))
    queries["visit_source"]?.measures?.push("visit_views");
  if (queries["source"]?.fallbackFor) queries["returns"] = withReturns(queries["source"], schema);
  return queries;
}

function dayName(date: string): string {
  return siteFormat({ weekday: "short", day: "numeric", month: "short" }).format(startOfDay(date) * 1_000);
}

export function DaysView(props: ViewProps) {
  const { address, schema, navigate } = props;
  const today = useToday(`${address.site} ${address.day} ${address.versus}`);
  const { later, earlier } = comparedDates(address, today);
  const scope = useScope({ ...address, range: `${later}..${later}`, measure: "" }, schema);
  const hasHours = rangeOf(`${earlier}..${earlier}`, today).granularity !== "1d";
  const days = useMemo(() => ({ scope, later, earlier, hasHours }), [scope, later, earlier, hasHours]);
  const field = (name: "day" | "versus", label: string, value: string) => (
    // The default of the second day follows the first, so its field is created again.
    <label key={name === "versus" ? `${name} ${address.day}` : name}>
      {label}{" "}
      <input
        class="field"
        type="date"
        min="2000-01-01"
        max={today.date}
        defaultValue={value}
        onChange={({ currentTarget }) =>
          currentTarget.value !== "" &&
          currentTarget.validity.valid &&
          navigate({ [name]: currentTarget.value }, "replace")
        }
      />
    </label>
  );
  const obstacle =
    later === earlier
      ? "Choose two different days."
      : later === today.date && !hasHours
        ? `Today is not over, and some older days of this site are stored without their hours. Choose a day that has ended, or one of the last eight days.`
        : undefined;
  return (
    <div class="view" data-testid="days-view">
      <div class="url-head days-head">
        <h1>Compare two days</h1>
        {field("day", "Day", address.day || later)}
        {field("versus", "Beside", address.versus || earlier)}
      </div>
      <Comparison {...props} days={days} obstacle={obstacle} />
    </div>
  );
}

function Comparison({ days, obstacle, ...props }: ViewProps & { days: Days; obstacle: string | undefined }) {
  const { address, navigate } = props;
  // The connection state needs a stream, so one query stays open while the days cannot be compared.
  const queries = obstacle === undefined ? queriesOf(days) : { idle: { ...countQuery(days.scope), ...LAST_MINUTES } };
  const screen = useScreen(props, days, queries, { subject: obstacle });
  const { answers, settings: shown } = screen;
  const nowSeconds = useNow();
  if (obstacle !== undefined)
    return (
      <p class="panel" role="status">
        {obstacle}
      </p>
    );
  const { scope } = shown;
  const { totals, hours, pages } = answers;
  const count = countOf(scope);
  const hasStandIn = hasValues(answers["source"], "source", count) && !hasOnlyReturns(answers["returns"]);
  const source = answers["visit_source"] && !hasStandIn ? "visit_source" : "source";
  const sources = answers[source];
  const title = measureTitle(count);
  const step = STEP_SECONDS["1h"];
  const series = hours && seriesOf(hours, { column: count, range: scope.range, step, absent: 0, nowSeconds });
  const total = entries(totals)[0] ?? {};
  const isAlone = ifComplete(totals) !== undefined && Boolean(total[count]) && !total[`versus.${count}`];
  const most = number(entries(pages)[0]?.[count]) || 1;
  const countRows = (answer: Answer | undefined, name: (row: Entry) => ComponentChildren) =>
    entries(answer).map((row) => comparedRow(name(row), row, count, count));
  const pageName = (row: Entry) => (
    <UrlName
      page={pageOf(row)}
      title={readTitle(row)}
      share={(number(row[count]) ?? 0) / most}
      address={{ ...address, range: scope.range.name }}
      onOpen={({ site, url }) => navigate({ view: "url", url, range: scope.range.name, ...(site !== "" && { site }) })}
      onFilter={(url) => navigate(({ where }) => ({ where: toggleFilter(where, "url", url) }))}
    />
  );
  const figureName = (measure: string) =>
    isPerCount(measure) ? `Time per ${countName(count)}` : measureTitle(measure);
  return (
    <div class={screen.class}>
      <Problems {...screen} />
      {isAlone || totals?.facts?.versusHardlyCounted ? (
        <p class="gap">
          {total[`versus.${count}`] ? "Hardly anything" : "Nothing"} was counted on {dayName(shown.earlier)}
          {scope.range.end === undefined && " until this time of day"}, so there is no change to show.
        </p>
      ) : (
        scope.range.end === undefined && (
          <p class="facts">Today is not over, so both days count until the current time of day.</p>
        )
      )}
      <div class="charts days">
        <section class="panel" aria-label={`${title} per hour`}>
          <div class="panel-head">
            <h2>{title} per hour</h2>
          </div>
          {!shown.hasHours && <p class="nothing">Some older days of this site are stored without their hours.</p>}
          {shown.hasHours && !series && <Pending />}
          {series && (
            <Chart
              label={`${title} per hour on ${dayName(shown.later)} and ${dayName(shown.earlier)}`}
              times={series.times}
              stepSeconds={step}
              running={series.running}
              height={CHART_HEIGHT}
              format={exact}
              lines={[
                ...(isAlone
                  ? []
                  : [{ label: dayName(shown.earlier), colour: "--then", values: series.then, isReference: true }]),
                {
                  label: dayName(shown.later),
                  colour: "--accent",
                  values: series.now,
                  pace: series.pace,
                  filled: true,
                },
              ]}
            />
          )}
        </section>
        <Table
          title="Totals"
          days={shown}
          answer={totals}
          rows={
            totals &&
            figuresOf(scope)
              .map((measure) => comparedRow(figureName(measure), total, measure, count))
              .filter((row) => (row.later ?? row.earlier) !== null)
          }
        />
      </div>
      <DayPanel day={answers["day"]} wholeDay={answers["wholeDay"]} scope={scope} date={shown.later} />
      <div class="charts days">
        <Table title="Top pages" days={shown} answer={pages} rows={pages && countRows(pages, pageName)} />
        {sources && (
          <Table
            title="Sources"
            days={shown}
            answer={sources}
            rows={entries(sources).flatMap((row) => sourceRows(row, source, count))}
          />
        )}
      </div>
      <AnswerFacts facts={totals?.facts} answers={screen.reported} />
    </div>
  );
}

interface ComparedRow {
  name: ComponentChildren;
  measure: string;
  later: number | null;
  earlier: number | null;
}

function comparedRow(name: ComponentChildren, row: Entry, measure: string, count: string): ComparedRow {
  const absent = isAdditive(measure) && !isPerCount(measure) ? 0 : null;
  const value = (side: string) => perCount(measure, number(row[side + measure]), number(row[side + count]));
  return { name, measure, later: value("") ?? absent, earlier: value("versus.") };
}

/** Returns the row of a source. Views without a visit have no `visit_source` either, but need not be direct. */
function sourceRows(row: Entry, dimension: string, count: string): ComparedRow[] {
  const all = comparedRow(<bdi>{valueName(dimension, text(row, dimension))}</bdi>, row, count, count);
  if (text(row, dimension) !== "" || !("visit_views" in row)) return [all];
  const direct = { ...comparedRow(all.name, row, "visit_views", count), measure: count };
  const rest = (day: "later" | "earlier") => (all[day] === null ? null : all[day] - (direct[day] ?? 0));
  const unknown = { name: "Views without a visit", measure: count, later: rest("later"), earlier: rest("earlier") };
  return [direct, unknown].filter(({ later, earlier }) => later || earlier);
}

function Table({
  title,
  days,
  answer,
  rows,
}: {
  title: string;
  days: Days;
  answer: Answer | undefined;
  rows: ComparedRow[] | undefined;
}) {
  const { sorted, head } = useOrder(
    rows ?? [],
    {
      listed: () => 0,
      later: (row) => row.later,
      earlier: (row) => row.earlier,
      change: (row) => trend(row.later, row.earlier),
    },
    "listed",
  );
  const keys = useArrowKeys();
  return (
    <section class="panel" aria-label={title}>
      <div class="panel-head">
        <h2>{title}</h2>
        <Export
          name={title}
          scope={{ ...days.scope, range: { ...days.scope.range, versusLabel: dayName(days.earlier) } }}
          rows={() => entries(answer)}
        />
      </div>
      {!rows && <Pending />}
      {rows?.length === 0 ? (
        <p class="nothing">Nothing was counted on {dayName(days.later)}.</p>
      ) : (
        <table class="data" hidden={!rows} {...keys}>
          <thead>
            <tr>
              <td class="name" />
              <SortHead title={dayName(days.later)} {...head("later")} />
              <SortHead title={dayName(days.earlier)} {...head("earlier")} />
              <SortHead title="Change" class="wide-only" {...head("change")} />
            </tr>
          </thead>
          <tbody>
            {sorted.map(({ name, measure, later, earlier }, at) => (
              <tr key={at}>
                <th scope="row" class="name">
                  {name}
                </th>
                <td class="number">{measureFormat(measure)(later)}</td>
                <td>{measureFormat(measure)(earlier)}</td>
                <td class="wide-only">
                  {ifComparable(answer) ? (
                    <Trend now={later} then={earlier} versusLabel={dayName(days.earlier)} measure={measure} />
                  ) : (
                    NONE
                  )}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </section>
  );
}
