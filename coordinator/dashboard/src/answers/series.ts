// Series over time, with a value for each step.

import type { Answer, Cell } from "../live";
import { type Range, stepsOf } from "../state/ranges";
import { REVENUE_CENTS, isAdditive } from "../state/schema";
import { stepsUntil, timeText } from "../state/zone";
import { type Entry, entries, number, seconds } from "./answer";

/** Maximum number of steps. Enough for two years of days, two weeks of hours, or two days of five minutes. */
const MAX_STEPS = 1_000;

export interface Series {
  /** Start of each step, Unix seconds. */
  times: number[];
  /** Number per step, or null if it is missing. */
  now: (number | null)[];
  /** Numbers of the earlier period. */
  then: (number | null)[];
  /** Index of the first step that is still running, or `times.length` if all have ended. */
  running: number;
  /** Number of the running step at the current pace, or null if it is not known. */
  pace: number | null;
}

interface Steps {
  range: Range;
  /** Length of a step in seconds. */
  step: number;
  nowSeconds: number;
}

interface Options extends Steps {
  column: string;
  /** Number of a step without a row. */
  absent: 0 | null;
  /** Answer with the earlier period, if it is not part of the first one. */
  earlier?: Answer | undefined;
}

/**
 * Returns the series of a column over the whole range. The earlier period has no number for a step that is still
 * running.
 */
export function seriesOf(answer: Answer, { column, range, step, absent, nowSeconds, earlier }: Options): Series {
  const { columns, rows, facts } = answer;
  const [timeAt, at] = [columns.indexOf("time"), columns.indexOf(column)];
  const times = timesOf(answer, { range, step, nowSeconds });
  const count = times.length;
  const runningFrom = seconds(facts?.runningFrom || null);
  const found = times.findIndex((time) => time >= runningFrom);
  const running = found < 0 ? count : found;
  const now = new Array<number | null>(count).fill(absent);
  const ofEmptyCell = column === REVENUE_CENTS ? null : absent;
  for (const row of rows) {
    const position = positionOf(row[timeAt], times, step);
    if (position >= 0 && position < count) now[position] = number(row[at]) ?? ofEmptyCell;
  }
  const then = earlierNumbers(earlier ?? answer, `versus.${column}`, times, running);
  return { times, now, then, running, pace: paceOf(now, running, (nowSeconds - (times[running] ?? 0)) / step) };
}

/** Returns the start of each step of the range. */
function timesOf({ columns, rows, facts }: Answer, { range, step, nowSeconds }: Steps): number[] {
  const timeAt = columns.indexOf("time");
  const newest = rows.reduce((last, row) => Math.max(last, seconds(row[timeAt])), 0);
  const runningFrom = seconds(facts?.runningFrom || null);
  const { first, last } = stepsOf(range, nowSeconds, step);
  // Events may be newer than the clock of the browser.
  const end = range.end === undefined ? Math.max(newest, Number.isNaN(runningFrom) ? last : runningFrom) : last;
  // A step that began after the page was drawn moves the whole range. Otherwise the range would start with an empty
  // step.
  const moved = range.start === undefined ? Math.max(0, end - last) : 0;
  const count = Math.min(MAX_STEPS, Math.max(1, Math.round((end - first - moved) / step) + 1));
  return stepsUntil(end, count, step);
}

/** Returns the step of a row. Days with a change of the clocks have other lengths, which rounding evens out. */
function positionOf(time: Cell | undefined, times: number[], step: number): number {
  return Math.round((seconds(time) - (times[0] ?? 0)) / step);
}

/**
 * Returns the rows of an answer, and those that it lacks: steps without events have the number 0, or none if it cannot
 * be added up.
 */
export function everyStep(answer: Answer, steps: Steps): Entry[] {
  const rows = entries(answer);
  const times = timesOf(answer, steps);
  const known = new Set(rows.map((row) => positionOf(row["time"], times, steps.step)));
  const absent = answer.columns.map(
    (column) => [column, isAdditive(column.replace(/^versus\./, "")) ? 0 : null] as const,
  );
  const others = times
    .filter((_, at) => !known.has(at))
    .map((time): Entry => ({ ...Object.fromEntries(absent), time: timeText(time) }));
  return [...rows, ...others].sort((a, b) => seconds(a["time"]) - seconds(b["time"]));
}

function earlierNumbers(
  { columns, rows }: Answer,
  column: string,
  times: number[],
  running: number,
): (number | null)[] {
  const [timeAt, at] = [columns.indexOf("time"), columns.indexOf(column)];
  const then = times.map((_, step): number | null => (at >= 0 && step < running ? 0 : null));
  const positions = new Map(times.map((time, step) => [time, step]));
  for (const row of rows) {
    const position = positions.get(seconds(row[timeAt]));
    if (position !== undefined && position < running && at >= 0) then[position] = number(row[at]);
  }
  // An earlier period without any events is not drawn.
  return then.every((value) => !value) ? then.fill(null) : then;
}

/**
 * Returns the number of the last full step's length: the running step, and the share of the step before that makes it
 * whole. So a step that has only begun does not look like a collapse.
 */
export function paceOf(values: (number | null)[], running: number, elapsed: number): number | null {
  const [current, before] = [values[running], values[running - 1]];
  if (current === null || current === undefined || before === null || before === undefined) return null;
  return current + before * (1 - Math.min(1, Math.max(0, elapsed)));
}

/** Returns the values with the pace in place of the running step. */
export function atPace({ now, running, pace }: Series): (number | null)[] {
  return pace === null ? now : now.map((value, at) => (at === running ? pace : value));
}

/** Returns for each step the sum until its end. */
export function addedUp(values: readonly (number | null)[]): number[] {
  const sums: number[] = [];
  for (const value of values) sums.push((sums.at(-1) ?? 0) + (value ?? 0));
  return sums;
}
