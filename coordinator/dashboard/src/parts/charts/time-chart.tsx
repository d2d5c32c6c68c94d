// Chart of one measure over a time range, in front of the usual. A click or a drag shows a part of the range.

import { entries, seconds } from "../../answers/answer";
import { type Series, addedUp } from "../../answers/series";
import type { Answer } from "../../live";
import { readStanding } from "../../queries/usual";
import type { Navigate } from "../../state/hooks";
import type { Note } from "../../state/notes";
import { type Range, STEP_SECONDS, spanName } from "../../state/ranges";
import { isAdditive } from "../../state/schema";
import { capital, stepLabel } from "../../text/format";
import { axisFormat, measureFormat } from "../../text/measures";
import { usualBackground } from "../usual/panel";
import { Chart, type Line } from "./chart";

/** Height of the legend. */
const LEGEND_PIXELS = 22;

interface Props {
  title: string;
  measure: string;
  series: Series | undefined;
  /** Imported views of the same steps. */
  imported?: Series | undefined;
  range: Range;
  /** Steps with their usual. */
  usual: Answer | undefined;
  /** True to draw the earlier period instead. */
  showsEarlier?: boolean;
  height: number;
  /** True for running sums, in which rare events make a calm line. */
  isAddedUp?: boolean;
  notes?: readonly Note[];
  navigate: Navigate;
}

export function TimeChart({
  title,
  measure,
  series,
  imported,
  range,
  usual,
  showsEarlier = false,
  height,
  isAddedUp = false,
  notes = [],
  navigate,
}: Props) {
  if (!series) return <div style={{ height: `${height + LEGEND_PIXELS}px` }} />;
  const step = STEP_SECONDS[range.granularity];
  const format = measureFormat(measure);
  const { standings, hasEarlier } = comparisonOf(series, usual, measure, showsEarlier);
  const { band, lines } = usualBackground(standings);
  const behind: Line[] = hasEarlier
    ? [{ label: capital(range.versusLabel), colour: "--then", values: series.then, isReference: true }]
    : [...lines];
  const lastImported = imported?.now.findLastIndex(Boolean) ?? -1;
  const own = series.now.map((value, at) => (at > lastImported ? value : null));
  if (imported) {
    const values = imported.now.map((value, at) => (at > lastImported ? null : value));
    behind.push({ label: "Imported", colour: "--note", values, filled: true, isReference: true });
  }
  const second = imported ? "imported views" : hasEarlier ? range.versusLabel : band && "the usual";
  return (
    <Chart
      label={describe(title, series, step, second, format)}
      times={series.times}
      stepSeconds={step}
      running={series.running}
      height={height}
      format={format}
      axis={axisFormat(measure)}
      notes={notes}
      onSpan={(first, last) => navigate({ range: spanName(series.times, first, last, step) })}
      band={band}
      lines={[
        ...behind,
        {
          label: title,
          colour: "--accent",
          values: isAddedUp ? addedUp(own) : own,
          pace: isAdditive(measure) && !isAddedUp ? series.pace : null,
          filled: !band,
        },
      ]}
    />
  );
}

/** Returns the comparison that the chart draws: the usual of each step, or else the earlier period. */
export function comparisonOf(series: Series, usual: Answer | undefined, measure: string, showsEarlier: boolean) {
  const rows = new Map(entries(usual).map((row) => [seconds(row["time"]), row]));
  const standings = series.times.map((time) => readStanding(rows.get(time), measure));
  const hasUsual = standings.some(Boolean);
  return { standings, hasUsual, hasEarlier: showsEarlier && !hasUsual && series.then.some((value) => value !== null) };
}

/** Describes a chart for screen readers. */
function describe(
  title: string,
  series: Series,
  step: number,
  versusLabel: string | undefined,
  format: (value: number | null) => string,
): string {
  const ended = series.now.slice(0, series.running);
  const most = Math.max(0, ...ended.map((value) => value ?? 0));
  const at = series.times[ended.indexOf(most)];
  const peak = at === undefined || most === 0 ? "nothing yet" : `highest ${format(most)}, ${stepLabel(at, step)}`;
  const latest =
    series.running < series.now.length
      ? `, ${format(series.now[series.running] ?? null)} so far since ${stepLabel(series.times[series.running] ?? 0, step)}`
      : "";
  const compared = versusLabel === undefined ? "" : ` A second line shows ${versusLabel}.`;
  return `${title} over time: ${peak}${latest}.${compared}`;
}
