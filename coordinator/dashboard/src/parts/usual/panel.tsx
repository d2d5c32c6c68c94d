// Card of a comparison with the usual: the verdict and its numbers in words, beside a chart.

import type { ComponentChildren } from "preact";
import { type Entry, number } from "../../answers/answer";
import { type Standing, type Verdict, readStanding } from "../../queries/usual";
import { STEP_SECONDS } from "../../state/ranges";
import { type Band, Chart, type Elapsed, type Line } from "../charts/chart";
import { exact } from "../../text/format";
import { VERDICTS } from "./mark";
import "./usual.css";

const CHART_HEIGHT = 190;

export interface Plot {
  name: string;
  /** Rows with a count that is added up, and their positions in seconds. */
  rows: Entry[];
  positions: number[];
  count: string;
  axis: Elapsed;
  /** Height of the chart, and size of its texts. */
  size?: { height: number; textPixels?: number } | undefined;
}

interface Props {
  title: string;
  verdict?: Verdict | undefined;
  problem?: string | undefined;
  plot?: Plot | undefined;
  children?: ComponentChildren;
}

export function UsualPanel({ title, verdict, problem, plot, children }: Props) {
  const isLoading = !children && problem === undefined;
  return (
    <section
      class={plot || isLoading ? "panel usual with-chart" : "panel usual"}
      aria-label={title}
      data-testid="usual"
      data-verdict={verdict}
    >
      <div class="usual-words">
        <h2>{title}</h2>
        {problem !== undefined && (
          <p class="gap" data-testid="gap">
            {problem}. A fair comparison needs all data.
          </p>
        )}
        {verdict && <p class="verdict">{VERDICTS[verdict]}</p>}
        {isLoading ? <p class="muted">Loading …</p> : children}
      </div>
      {plot && <UsualChart {...plot} />}
    </section>
  );
}

/** Returns the end of a sentence about too few days or stories. */
export function thereAre(samples: number): string {
  return `there ${samples === 1 ? "is" : "are"} ${samples || "none"}`;
}

/** Returns the usual as every chart draws it: its range as a band, and the median as a line. */
export function usualBackground(steps: readonly (Standing | undefined)[]): {
  band: Band | undefined;
  lines: Line[];
} {
  if (!steps.some(Boolean)) return { band: undefined, lines: [] };
  const values = (name: "low" | "median" | "high") => steps.map((step) => step?.[name] ?? null);
  return {
    band: { label: "Usual", colour: "--then", low: values("low"), high: values("high") },
    lines: [{ label: "Median", colour: "--then", values: values("median"), isReference: true }],
  };
}

function UsualChart({ name, rows, positions, count, axis, size }: Plot) {
  const values = rows.map((row) => number(row[count]));
  const { band, lines } = usualBackground(rows.map((row) => readStanding(row, count)));
  return (
    <Chart
      label={`${name}, views added up${band ? ", beside the usual range" : ""}`}
      times={positions}
      stepSeconds={STEP_SECONDS["5m"]}
      running={positions.length}
      height={CHART_HEIGHT}
      format={exact}
      elapsed={axis}
      band={band}
      lines={[...lines, { label: name, colour: "--accent", values, hasEndPoint: true }]}
      {...size}
    />
  );
}
