// Card of a comparison with the usual: the verdict and its numbers in words, beside a chart.
//
// Does not own: the numbers, and the sentences about them (story-panel.tsx, day-panel.tsx).

import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { type Band, Chart, type Elapsed, type Line } from "../charts/chart";
import { exact } from "../../text/format";
import {
  type Curve,
  type MiddleHalf,
  type Verdict,
  positionsOf,
  usualAt,
  viewsUntil,
} from "../../queries/usual/curves";
import { VERDICTS } from "./mark";
import "./usual.css";

const CHART_HEIGHT = 190;
const POINTS = 144;
const SHORTEST_STEP = 300;

export interface Plot {
  name: string;
  curve: Curve;
  /** Position that `curve` has reached. */
  current: number;
  /** Empty to draw no band. */
  usual: readonly Curve[];
  end: number;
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
            {problem}. {children ? "This is the last complete comparison." : "A fair comparison needs all data."}
          </p>
        )}
        {verdict && <p class="verdict">{VERDICTS[verdict]}</p>}
        {isLoading ? <p class="muted">Loading …</p> : children}
      </div>
      {plot && <UsualChart {...plot} />}
    </section>
  );
}

/** Returns the usual as every chart draws it: the middle half as a band, and the median as a line. */
export function usualBackground(halves: readonly (MiddleHalf | undefined)[]): {
  band: Band | undefined;
  lines: Line[];
} {
  if (!halves.some(Boolean)) return { band: undefined, lines: [] };
  const values = (name: keyof MiddleHalf) => halves.map((half) => half?.[name] ?? null);
  return {
    band: { label: "Usual", colour: "--then", low: values("low"), high: values("high") },
    lines: [{ label: "Median", colour: "--then", values: values("median"), isReference: true }],
  };
}

function UsualChart({ name, curve, current, usual, end, axis, size }: Plot) {
  const step = Math.max(1, Math.round(end / POINTS / SHORTEST_STEP)) * SHORTEST_STEP;
  const positions = useMemo(() => positionsOf(end, step, current), [end, step, current]);
  const values = useMemo(
    () => positions.map((position) => (position <= current ? viewsUntil(curve, position) : null)),
    [positions, curve],
  );
  const halves = useMemo(() => positions.map((position) => usualAt(usual, position)), [positions, usual]);
  const { band, lines } = usualBackground(usual.length > 0 ? halves : []);
  return (
    <Chart
      label={`${name}, views added up${band ? ", beside the usual middle half" : ""}`}
      times={positions}
      stepSeconds={step}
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
