// Figures, chart over time and load time of the Now and URL views.
//
// Owns: the layout of the numbers. Does not own: the queries (views/traffic/queries.ts).

import { useEffect, useMemo, useState } from "preact/hooks";
import type { Answer } from "../live";
import { type Scope, countOf, figuresOf, hasActive, loadOf } from "../views/traffic/queries";
import type { Navigate } from "../state/hooks";
import { useNotes } from "../state/notes";
import { STEP_SECONDS, during, neighbourOf, rangeOf, spanName, todayOf } from "../state/ranges";
import { isAdditive, offeredMeasuresOf } from "../state/schema";
import { entries, figure, number, seconds } from "../answers/answer";
import { Chart } from "./chart";
import { ifComplete } from "../answers/completeness";
import { Export } from "../export/export";
import { Gap, errorOf } from "./facts";
import { NONE, clock, duration, exact, fine, stepLabel } from "../text/format";
import { axisFormat, distributionTitle, measureFormat, measureTitle } from "../text/measures";
import { memo } from "./memo";
import { More } from "./more";
import { NoteList } from "./notes";
import { type Series, everyStep, seriesOf } from "../answers/series";
import { Trend } from "./trend";

/** Views of an hour from which a chart has steps of five minutes. With fewer, these would mostly show chance. */
const BUSY_HOUR = 120;
/** Number of measures with a button. The others are in a list. */
const MEASURE_BUTTONS = 3;
const CHART_HEIGHT = 240;
const LOAD_HEIGHT = 120;
const TICK_MS = 5_000;

type Answers<Name extends string> = Record<Name, Answer | undefined>;
type Props<Name extends string> = Answers<Name> & { scope: Scope };

/** Returns the current time in seconds since the Unix epoch, updated regularly, because some numbers change as time passes. */
export function useNow(): number {
  const [now, setNow] = useState(() => Date.now() / 1_000);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now() / 1_000), TICK_MS);
    return () => clearInterval(timer);
  }, []);
  return now;
}

/** Range that shows what the current visitors do. */
const CURRENT = "30m";

export const Figures = memo(({ active, recent, totals, ended, scope, navigate }: Props<"active" | "recent" | "totals" | "ended"> & { navigate: Navigate }) => {
  const { versusLabel, words } = scope.range;
  const now = useNow();
  const count = countOf(scope);
  const minute = perMinute(recent, count, now);
  const rate = minute ? fine(minute.rate) : NONE;
  const rateTitle = `${scope.audience === "bots" ? "Requests" : measureTitle(count)} per minute`;
  const rateSince = minute ? `average since ${clock(minute.since)}` : "";
  // Without earlier events, only the count says so.
  const hasEarlier = Boolean(figure(ended, `versus.${count}`));
  const hasEnded = scope.range.end !== undefined;
  return (
    <dl class="panel figures" aria-label="Figures">
      {hasActive(scope) ? (
        <>
          <div class="figure big">
            <dt>Visitors right now</dt>
            <dd class="figure-value" data-testid="active" title={errorOf(active?.facts, "active")} aria-live="off">
              {errorOf(active?.facts, "active") && <Estimated />}
              {active ? exact(figure(active, "active") ?? 0) : NONE}
            </dd>
            <dd class="figure-more">
              in the last five minutes{" "}
              {scope.range.name !== CURRENT && (
                <button type="button" class="link-button" title="Show the pages, sources and countries of the last 30 minutes" onClick={() => navigate({ range: CURRENT })}>
                  Show last 30 minutes
                </button>
              )}
            </dd>
          </div>
          <div class="figure">
            <dt>{rateTitle}</dt>
            <dd class="figure-value">{rate}</dd>
            <dd class="figure-more">{rateSince}</dd>
          </div>
        </>
      ) : hasEnded ? null : (
        <div class="figure big">
          <dt>{rateTitle}</dt>
          <dd class="figure-value" data-testid="rate">{rate}</dd>
          <dd class="figure-more">{rateSince}</dd>
        </div>
      )}
      {figuresOf(scope).map((measure) => {
        const of = (answer: Answer | undefined, side = "") => figureOf(answer, measure, count, side);
        const error = errorOf(totals?.facts, measure);
        const isLeading = hasEnded && measure === count;
        // Without visits, their numbers would be empty.
        if (measure !== scope.measure && !isAdditive(measure) && totals && of(totals) === null) return null;
        return (
          <div class={isLeading ? "figure big period" : "figure"} key={measure}>
            <dt>
              {isPerCount(measure) ? `Time per ${countName(count)}` : titleFor(measure, scope)}
              {isLeading && `, ${words}`}
            </dt>
            <dd class="figure-value" data-testid={`total-${measure}`} title={error}>
              {totals && error && <Estimated />}
              {totals ? measureFormat(measure)(of(totals) ?? (isAdditive(measure) && !isPerCount(measure) ? 0 : null)) : NONE}
            </dd>
            <dd class="figure-more">
              {ifComplete(ended) && (hasEarlier || measure === count) && <Trend now={of(ended)} then={of(ended, "versus.")} versusLabel={versusLabel} measure={measure} isLong />}
              <span class="hidden"> in {words}</span>
            </dd>
          </div>
        );
      })}
    </dl>
  );
});

/** Returns true if no hour has enough views for a chart with steps of five minutes. */
export function isQuiet(hours: Answer | undefined, count: string): boolean {
  return hours !== undefined && entries(hours).every((row) => (number(row[count]) ?? 0) < BUSY_HOUR);
}

/** Returns true for a measure that is shown as an average per view. */
export function isPerCount(measure: string): boolean {
  return measure === "engaged_ms";
}

/** Returns the name of a single event of the count. */
export function countName(count: string): string {
  return count === "views" ? "view" : measureTitle(count).toLowerCase();
}

/** Returns a number of the first row. The time spent is divided by the count. */
function figureOf(answer: Answer | undefined, measure: string, count: string, side: string): number | null {
  return perCount(measure, figure(answer, side + measure), figure(answer, side + count));
}

/** Divides the time spent by the count. Returns all other numbers unchanged. */
export function perCount(measure: string, value: number | null, count: number | null): number | null {
  if (!isPerCount(measure)) return value;
  return !value || !count ? null : value / count;
}

/** Returns the title of a measure for the chosen audience. */
function titleFor(measure: string, { audience }: Pick<Scope, "audience">): string {
  return audience === "bots" ? "Requests of bots" : measureTitle(measure);
}

/** Sign before an estimate. */
function Estimated() {
  return (
    <small>
      <span aria-hidden="true">≈ </span>
      <span class="hidden">about </span>
    </small>
  );
}

/** Returns the mean rate since the start of the last completed step of five minutes. */
export function perMinute(recent: Answer | undefined, count: string, now: number): { rate: number; since: number } | undefined {
  if (!recent) return undefined;
  const running = seconds(recent.facts?.runningFrom || null);
  const since = (Number.isNaN(running) ? Math.floor(now / 300) * 300 : running) - 300;
  const minutes = Math.min(10, Math.max(5, (now - since) / 60));
  const sum = entries(recent).reduce((sum, row) => sum + (seconds(row["time"]) >= since ? (number(row[count]) ?? 0) : 0), 0);
  return { rate: sum / minutes, since };
}

export const Lines = memo(({ series: steps, hours, earlier, scope, navigate }: Props<"series" | "hours" | "earlier"> & { navigate: Navigate }) => {
  const { measure, range, site } = scope;
  const { versusLabel, words } = range;
  const nowSeconds = useNow();
  const [answer, step] = isQuiet(hours, countOf(scope)) ? [hours, STEP_SECONDS["1h"]] : [steps, STEP_SECONDS[range.granularity]];
  const absent = isAdditive(measure) ? 0 : null;
  const series = useMemo(
    () => answer && seriesOf(answer, { column: measure, range, step, absent, nowSeconds, earlier }),
    [answer, step, earlier, measure, range, nowSeconds],
  );
  const notes = useNotes(site);
  const [isAdding, setAdding] = useState(false);
  const title = titleFor(measure, scope);
  const format = measureFormat(measure);
  const [first = 0, last = 0] = [series?.times[0], series?.times.at(-1)];
  const shown = notes.notes.filter(({ time }) => time >= first && time < last + step);
  const hasEarlier = series?.then.some((value) => value !== null);
  return (
    <section class="panel" aria-label={`${title} over time`} data-testid="chart">
      <div class="panel-head">
        <h2>
          <span class="wide-only">{title}, </span>
          {words}
        </h2>
        <Neighbours scope={scope} now={nowSeconds} navigate={navigate} />
        <Measures scope={scope} navigate={navigate} />
        <button type="button" class="small-button" aria-expanded={isAdding} onClick={() => setAdding(!isAdding)}>
          Add note
        </button>
        <Export name={`${title} over time`} scope={scope} columns={["time", measure, `versus.${measure}`]} rows={() => (steps ? everyStep(steps, { range, step: STEP_SECONDS[range.granularity], nowSeconds }) : [])} />
      </div>
      <Gap answer={answer} />
      {series?.now.every((value) => !value) && answer?.facts?.complete && <p class="nothing">Nothing was counted {during(range)}.</p>}
      {!series && <div style={{ height: `${CHART_HEIGHT}px` }} />}
      {series && (
        <Chart
          label={describe(title, series, step, hasEarlier ? versusLabel : undefined, format)}
          times={series.times}
          stepSeconds={step}
          running={series.running}
          height={CHART_HEIGHT}
          format={format}
          axis={axisFormat(measure)}
          notes={shown}
          onSpan={(first, last) => navigate({ range: spanName(series.times, first, last, step) })}
          lines={[
            ...(hasEarlier ? [{ label: capital(versusLabel), colour: "--then", values: series.then, faint: true }] : []),
            { label: title, colour: "--accent", values: series.now, pace: isAdditive(measure) ? series.pace : null, filled: true },
          ]}
        />
      )}
      <NoteList {...notes} shown={shown} isAdding={isAdding} onAdded={() => setAdding(false)} />
    </section>
  );
});

/** Buttons for the periods before and after the range. */
function Neighbours({ scope: { range }, now, navigate }: { scope: Scope; now: number; navigate: Navigate }) {
  const today = todayOf(now);
  const button = (way: "before" | "after", sign: string) => {
    const name = neighbourOf(range, way, today);
    const label = name === undefined ? "This is the latest period" : `Show ${rangeOf(name, today).words}`;
    return (
      <button type="button" class="small-button" disabled={name === undefined} aria-label={label} title={label} data-testid={way} onClick={() => name !== undefined && navigate({ range: name })}>
        {sign}
      </button>
    );
  };
  return (
    <span role="group" aria-label="Earlier and later periods" class="neighbours">
      {button("before", "‹")}
      {button("after", "›")}
    </span>
  );
}

const capital = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

/** Choice of the measure: buttons for the common ones, and a list of all others. */
function Measures({ scope, navigate }: { scope: Scope; navigate: Navigate }) {
  const { schema, measure, audience } = scope;
  const count = countOf(scope);
  const all = [...new Set([...offeredMeasuresOf(schema), measure])];
  if (audience === "bots" || all.length < 2) return null;
  const preferred = [count, "visitors", "engaged_ms"].filter((name) => all.includes(name));
  const buttons = [...new Set([...preferred, ...all])].slice(0, MEASURE_BUTTONS);
  const others = all.filter((name) => !buttons.includes(name));
  const choose = (name: string) => navigate({ measure: name === count ? "" : name });
  return (
    <span role="group" aria-label="Number to show" class="measures">
      {buttons.map((name) => (
        <button key={name} type="button" class="small-button" aria-pressed={name === measure} onClick={() => choose(name)}>
          {measureTitle(name)}
        </button>
      ))}
      {others.length > 0 && (
        <More id="measures" label="Other numbers" options={others.map((name) => [name, measureTitle(name)])} value={measure} onChoose={choose} />
      )}
    </span>
  );
}

/** Describes a chart for screen readers. */
function describe(title: string, series: Series, step: number, versusLabel: string | undefined, format: (value: number | null) => string): string {
  const ended = series.now.slice(0, series.running);
  const most = Math.max(0, ...ended.map((value) => value ?? 0));
  const at = series.times[ended.indexOf(most)];
  const peak = at === undefined || most === 0 ? "nothing yet" : `highest ${format(most)}, ${stepLabel(at, step)}`;
  const latest = series.running < series.now.length ? `, ${format(series.now[series.running] ?? 0)} so far since ${stepLabel(series.times[series.running] ?? 0, step)}` : "";
  const compared = versusLabel === undefined ? "" : ` A second line shows ${versusLabel}.`;
  return `${title} over time: ${peak}${latest}.${compared}`;
}

/** Load time: percentiles, and their development. */
export const Load = memo(({ totals, series: steps, hours, scope }: Props<"totals" | "series" | "hours">) => {
  const { range } = scope;
  const nowSeconds = useNow();
  const columns = loadOf(scope);
  const isHourly = isQuiet(hours, countOf(scope));
  const answer = isHourly ? hours : steps;
  const step = STEP_SECONDS[isHourly ? "1h" : range.granularity];
  const series = useMemo(
    () => (answer ? columns.map((column) => seriesOf(answer, { column, range, step, absent: null, nowSeconds })) : []),
    [answer, range, nowSeconds, columns.join()],
  );
  const [first] = series;
  const [at, setAt] = useState<number | null>(null);
  const time = at === null ? undefined : first?.times[at];
  const values = columns.map((column) => figure(totals, column));
  if (columns.length === 0) return null;
  if (totals && values.every((value) => value === null)) {
    return (
      <section class="panel" aria-label="Load time" data-testid="load">
        <div class="panel-head">
          <h2>Load time</h2>
        </div>
        <Gap answer={totals} />
        <p class="nothing">No load times {during(range)}. Tidemark’s tracker measures them.</p>
      </section>
    );
  }
  const inWords = columns.map((column, of) => `${distributionTitle(column)} ${duration(values[of])}`).join(", ");
  return (
    <section class="panel" aria-label="Load time" data-testid="load">
      <div class="panel-head">
        <h2>Load time{time !== undefined && <span class="muted">, {stepLabel(time, step)}</span>}</h2>
        <Export name="Load time" scope={scope} rows={() => (steps ? everyStep(steps, { range, step: STEP_SECONDS[range.granularity], nowSeconds }).map((row) => only(row, ["time", ...columns])) : [])} />
      </div>
      <Gap answer={totals} />
      <dl class="percentiles">
        {columns.map((column, of) => (
          <div key={column}>
            <dt>
              <span class="legend-line" style={{ background: `var(${colourOf(column)})` }} aria-hidden="true" />
              {capital(distributionTitle(column))}
            </dt>
            <dd data-testid={`load-${column.split(".")[1]}`} title={errorOf(totals?.facts, "load_ms")}>
              {duration(at === null || time === undefined ? values[of] : series[of]?.now[at])}
            </dd>
          </div>
        ))}
      </dl>
      {first && (
        <Chart
          label={`Load time: ${inWords}`}
          times={first.times}
          stepSeconds={step}
          running={first.running}
          height={LOAD_HEIGHT}
          format={duration}
          axis={duration}
          emptyTop={100}
          onPoint={setAt}
          lines={columns.map((column, at) => ({ label: distributionTitle(column), colour: colourOf(column), values: series[at]?.now ?? [], faint: true }))}
        />
      )}
    </section>
  );
});

const colourOf = (column: string) => `--${column.split(".")[1]}`;

function only(row: Record<string, unknown>, columns: string[]) {
  return Object.fromEntries(columns.map((column) => [column, row[column] as string | number | null]));
}
