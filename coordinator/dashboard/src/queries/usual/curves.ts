// Views that add up over time, and the middle half of several such curves.
//
// Owns: the arithmetic of all comparisons with the usual.
// Does not own: the choice of the stories or days (story.ts, day.ts).
//
// Positions are seconds since an origin: the publication of a story, or midnight.

/** Views between two positions. They are taken as evenly spread. */
export interface Step {
  from: number;
  to: number;
  views: number;
}

export type Curve = readonly Step[];

/** First quartile, median and third quartile. */
export interface MiddleHalf {
  low: number;
  median: number;
  high: number;
}

export type Verdict = "above" | "usual" | "below" | "unclear";

export interface Standing extends MiddleHalf {
  views: number;
  verdict: Verdict;
}

/** Number of views below which a difference is mostly chance. */
const ENOUGH_VIEWS = 10;

/**
 * Returns the curve of time steps of one length. The first step begins at the origin, and the running one ends at
 * `end`.
 */
export function curveOf(
  steps: readonly (readonly [start: number, views: number])[],
  length: number,
  end: number,
): Curve {
  return steps
    .map(([start, views]) => ({ from: Math.max(0, start), to: Math.min(end, start + length), views }))
    .filter(({ from, to }) => from < to);
}

export function viewsUntil(curve: Curve, position: number): number {
  return curve.reduce(
    (sum, { from, to, views }) => sum + views * Math.min(1, Math.max(0, (position - from) / (to - from))),
    0,
  );
}

/** Returns the quartiles as `QUARTILE` of spreadsheets does: between the two nearest values. */
export function middleHalf(values: readonly number[]): MiddleHalf {
  const sorted = values.toSorted((a, b) => a - b);
  const quantile = (share: number) => {
    const rank = share * (sorted.length - 1);
    const below = sorted[Math.floor(rank)] ?? 0;
    const above = sorted[Math.ceil(rank)] ?? 0;
    return below + (above - below) * (rank % 1);
  };
  return { low: quantile(0.25), median: quantile(0.5), high: quantile(0.75) };
}

export function usualAt(curves: readonly Curve[], position: number): MiddleHalf {
  return middleHalf(curves.map((curve) => viewsUntil(curve, position)));
}

/** Compares whole numbers, so that the verdict agrees with the numbers on the screen. */
export function standingOf(exactViews: number, usual: MiddleHalf): Standing {
  const views = Math.round(exactViews);
  const low = Math.round(usual.low);
  const high = Math.round(usual.high);
  const verdict =
    Math.max(views, high) < ENOUGH_VIEWS ? "unclear" : views > high ? "above" : views < low ? "below" : "usual";
  return { views, low, median: Math.round(usual.median), high, verdict };
}

/** Returns the positions of a chart from 0 to `end`, with `current` among them. */
export function positionsOf(end: number, step: number, current: number): number[] {
  const regular = Array.from({ length: Math.floor(end / step) + 1 }, (_, n) => n * step);
  return [...new Set([...regular, current, end])].sort((a, b) => a - b);
}
