// Line chart over time.
//
// Completed steps are solid. The running step is dashed, at its current pace, and ends in a hollow point. Missing
// numbers are gaps. Notes are vertical lines.

import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import type { Note } from "../../state/notes";
import { siteFormat, siteZone, wallClock } from "../../state/zone";
import { clock, short, stepLabel } from "../../text/format";

/** Distances between lines of the grid. All counts are whole numbers. */
const WHOLE_STEPS = Array.from({ length: 13 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();

/** Distances between the texts of an axis of elapsed time. */
const ELAPSED_STEPS = [5, 10, 15, 30, 60, 120, 180, 360, 720, 1_440].map((minutes) => minutes * 60);

/** Shortest distance that marks several steps. Shorter ones are clicks. */
const DRAG_PIXELS = 8;

/** False on touch screens. */
const CAN_HOVER = matchMedia("(hover: hover)").matches;

/** Number of steps above which lines are thinner. */
const DENSE = 100;

const TEXT_PIXELS = 11;

/** Monotone curves, which never swing beyond their points. */
const SMOOTH = uPlot.paths.spline && { paths: uPlot.paths.spline(), pxAlign: 0 };

const NO_NOTES: readonly Note[] = [];
/** Longest text of a note in a chart, and its distance from the line. */
const NOTE_LETTERS = 24;
const NOTE_GAP = 4;
const NOTE_LINES = 3;

/** Line of a chart. */
export interface Line {
  label: string;
  /** Name of a colour variable of the theme. */
  colour: string;
  values: (number | null)[];
  /** Number of the running step at the current pace, which is drawn instead of the number so far. */
  pace?: number | null;
  /** True to fill the area below the line. */
  filled?: boolean;
  /** True for the thin line of a comparison, which has no running step. */
  isReference?: boolean;
  /** True to mark the last number. */
  hasEndPoint?: boolean;
}

/** Area between two lines, drawn behind all others. */
export interface Band extends Pick<Line, "label" | "colour"> {
  low: (number | null)[];
  high: (number | null)[];
}

/** Texts for a chart whose times are seconds since a start: on the axis, and in the legend. */
export type Elapsed = Record<"tick" | "point", (seconds: number) => string>;

interface Props {
  /** Description for screen readers. */
  label: string;
  times: number[];
  stepSeconds: number;
  /** Index of the first step that is still running. */
  running: number;
  lines: Line[];
  band?: Band | undefined;
  elapsed?: Elapsed;
  height: number;
  format: (value: number | null) => string;
  axis?: (value: number) => string;
  /** Top of the axis while all numbers are zero. */
  emptyTop?: number;
  notes?: readonly Note[];
  /** Size of the texts on the axes, in pixels. */
  textPixels?: number;
  /** Called with the index of the step under the pointer. If set, the caller shows the legend. */
  onPoint?: (at: number | null) => void;
  /** Called with the indexes of the first and the last step that the user marks. Both are the same for a click. */
  onSpan?: (first: number, last: number) => void;
}

export function Chart(props: Props) {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const [at, setAt] = useState<number | null>(null);
  // On touch screens, the numbers of the last tap stay, so that the button beside them can be reached.
  const show = (at: number | null) => (at !== null || CAN_HOVER) && setAt(at);
  const theme = useThemeName();
  const { lines, height, stepSeconds, notes = NO_NOTES } = props;
  const drawnNotes = useRef(notes);
  drawnNotes.current = notes;
  const onSpan = useRef(props.onSpan);
  onSpan.current = props.onSpan;
  const look = [
    theme,
    height,
    stepSeconds,
    props.textPixels,
    props.band?.label,
    ...lines.map(({ label, colour }) => label + colour),
  ].join();
  // The look determines the formats, so they are not a dependency.
  useEffect(() => {
    const element = place.current;
    if (!element) return;
    const drawn = new uPlot(
      options(props, element.clientWidth, props.onPoint ?? show, (plot) => drawNotes(plot, drawnNotes.current), onSpan),
      dataOf(props),
      element,
    );
    plot.current = drawn;
    const resized = new ResizeObserver(() => {
      if (element.clientWidth > 0) drawn.setSize({ width: element.clientWidth, height });
    });
    resized.observe(element);
    return () => {
      resized.disconnect();
      drawn.destroy();
      plot.current = undefined;
    };
  }, [look]);
  const drawnContent = useRef<string>("");
  useEffect(() => {
    const content = JSON.stringify([
      look,
      props.times[0],
      props.running,
      lines.map(({ values, pace }) => [values, pace]),
      props.band,
      notes,
    ]);
    if (content === drawnContent.current) return;
    drawnContent.current = content;
    plot.current?.setData(dataOf(props));
  });
  return (
    <figure class="chart">
      {!props.onPoint && <Legend {...props} at={at} />}
      <div
        ref={place}
        class={props.onSpan ? "chart-plot zoomable" : "chart-plot"}
        role="img"
        aria-label={props.label}
        style={{ height: `${height}px` }}
      />
    </figure>
  );
}

/** Returns the name of the theme. A change requires a new chart, because the colours are painted on a canvas. */
function useThemeName(): string | undefined {
  const [theme, setTheme] = useState(document.documentElement.dataset["theme"]);
  useEffect(() => {
    const observer = new MutationObserver(() => setTheme(document.documentElement.dataset["theme"]));
    observer.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    return () => observer.disconnect();
  }, []);
  return theme;
}

/** Shows the names of the lines, and their numbers under the pointer. */
function Legend({
  lines,
  band,
  elapsed,
  times,
  stepSeconds,
  running,
  format,
  at,
  onSpan,
}: Props & { at: number | null }) {
  const time = at === null ? undefined : times[at];
  return (
    <figcaption class="chart-legend">
      {band && (
        <span class="legend-entry">
          <span class="legend-line area" style={{ background: `var(${band.colour})` }} aria-hidden="true" />
          {band.label}
          {time !== undefined && at !== null && (
            <b>
              {format(band.low[at] ?? null)} to {format(band.high[at] ?? null)}
            </b>
          )}
        </span>
      )}
      {lines.map(({ label, colour, values, isReference }) => (
        <span key={label} class="legend-entry">
          <span
            class={isReference ? "legend-line faint" : "legend-line"}
            style={{ background: `var(${colour})` }}
            aria-hidden="true"
          />
          {label}
          {time !== undefined && at !== null && <b>{format(values[at] ?? null)}</b>}
        </span>
      ))}
      {time !== undefined && at !== null && (
        <span class="legend-time">
          {elapsed ? elapsed.point(time) : stepLabel(time, stepSeconds)}
          {at >= running ? ", so far" : ""}
          {onSpan && CAN_HOVER && <span class="muted"> · click or drag to look closer</span>}
          {onSpan && !CAN_HOVER && (
            <button type="button" class="small-button" onClick={() => onSpan(at, at)}>
              Look closer
            </button>
          )}
        </span>
      )}
    </figcaption>
  );
}

/**
 * Returns two series per line: the completed steps, and the running one with the point before it. The edges of a band
 * come first.
 */
function dataOf({ times, lines, band, running }: Props): uPlot.AlignedData {
  const columns = lines.flatMap(({ values, pace, isReference }) => [
    values.map((value, at) => (isReference || at < running ? value : null)),
    values.map((value, at) =>
      isReference || at < running - 1 || running >= times.length ? null : at === running ? (pace ?? value) : value,
    ),
  ]);
  return [times, ...(band ? [band.high, band.low] : []), ...columns];
}

function options(
  { times, lines, band, elapsed, height, stepSeconds, axis = short, emptyTop = 5, textPixels = TEXT_PIXELS }: Props,
  width: number,
  onPoint: (at: number | null) => void,
  onDraw: (plot: uPlot) => void,
  onSpan: { current: Props["onSpan"] },
): uPlot.Options {
  const style = getComputedStyle(document.documentElement);
  const isDense = times.length > DENSE;
  const colour = (name: string) => style.getPropertyValue(name).trim();
  const grid = { stroke: colour("--line"), width: 1 };
  const scale = textPixels / TEXT_PIXELS;
  const font = `${textPixels}px ${style.getPropertyValue("--font").trim()}`;
  const axes = { stroke: colour("--muted"), font, ticks: { show: false } };
  // An age of 75 minutes has one of the longest texts.
  const timeAxis: uPlot.Axis = {
    ...axes,
    grid: { show: false },
    size: 28 * scale,
    gap: 8,
    space: (elapsed ? 16 + 8 * elapsed.tick(75 * 60).length : 72) * scale,
  };
  if (elapsed) {
    timeAxis.incrs = ELAPSED_STEPS;
    timeAxis.values = (_, splits) => splits.map(elapsed.tick);
  } else if (stepSeconds < 86_400)
    timeAxis.values = (_, splits) => splits.map((time) => timeLabel(time, (splits[1] ?? 0) - (splits[0] ?? 0)));
  else {
    timeAxis.values = [[86_400, "{D} {MMM}", null, null, null, null, null, null, 1]];
    // Ticks less than a day apart would repeat their dates.
    timeAxis.space = (_, __, min, max, pixels) => Math.max(72 * scale, (0.75 * pixels * 86_400) / (max - min));
  }
  const edge: uPlot.Series = { ...SMOOTH, stroke: "transparent", points: { show: false } };
  return {
    tzDate: (time) => uPlot.tzDate(new Date(time * 1_000), siteZone()),
    width: Math.max(width, 50),
    height,
    padding: [8, 22, 0, 0],
    legend: { show: false },
    cursor: {
      y: false,
      drag: { x: onSpan.current !== undefined, y: false, setScale: false, dist: DRAG_PIXELS, click: () => undefined },
      points: { size: 7 },
    },
    scales: {
      // The library gives a single step an axis of a thousand days.
      x: { time: !elapsed, range: ({ data }, min, max) => [min, data[0].length === 1 ? min + stepSeconds : max] },
      y: { range: (_, __, max) => [0, niceTop(max, emptyTop)] },
    },
    axes: [
      timeAxis,
      {
        ...axes,
        grid,
        size: (_, texts) => Math.max(3, ...(texts ?? []).map(({ length }) => length)) * 0.62 * textPixels + 10,
        gap: 4,
        space: Math.min(44 * scale, height / 4.5),
        incrs: WHOLE_STEPS,
        values: (_, splits) => splits.map((value) => axis(value)),
      },
    ],
    bands: band ? [{ series: [1, 2], fill: `color-mix(in srgb, ${colour(band.colour)} 18%, transparent)` }] : [],
    series: [
      {},
      ...(band ? [edge, edge] : []),
      ...lines.flatMap((line) => strokes(line, colour(line.colour), colour("--panel"), isDense)),
    ],
    hooks: {
      setCursor: [(plot) => onPoint(plot.cursor.idx ?? null)],
      draw: [onDraw],
      init: [(plot) => onMark(plot, (first, last) => onSpan.current?.(first, last))],
    },
  };
}

/** Reports the steps that are clicked, or marked by dragging. Without hovering, a tap only shows the numbers. */
function onMark(plot: uPlot, report: (first: number, last: number) => void): void {
  let isDragged = false;
  plot.over.addEventListener("mousedown", () => (isDragged = false));
  plot.over.addEventListener("click", () => {
    const { idx } = plot.cursor;
    if (!isDragged && CAN_HOVER && typeof idx === "number") report(idx, idx);
  });
  const onSelect = () => {
    const { left, width } = plot.select;
    isDragged = true;
    plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
    report(plot.posToIdx(left), plot.posToIdx(left + width));
  };
  plot.hooks.setSelect = [...(plot.hooks.setSelect ?? []), onSelect];
}

/** Draws a vertical line with the start of its text for each note. */
function drawNotes(plot: uPlot, notes: readonly Note[]): void {
  const { ctx, bbox } = plot;
  const style = getComputedStyle(document.documentElement);
  const scale = devicePixelRatio;
  ctx.save();
  ctx.strokeStyle = ctx.fillStyle = style.getPropertyValue("--note").trim();
  ctx.font = `${TEXT_PIXELS * scale}px ${style.getPropertyValue("--font").trim()}`;
  ctx.textBaseline = "top";
  ctx.textAlign = "left";
  ctx.lineWidth = scale;
  const latest = plot.data[0].at(-1) ?? 0;
  /** Right end of the last label in each line. */
  const ends: number[] = [];
  for (const { time, text } of notes.toSorted((a, b) => a.time - b.time)) {
    // The running step ends after the last point.
    const x = plot.valToPos(Math.min(time, latest), "x", true);
    if (x < bbox.left || x > bbox.left + bbox.width) continue;
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
    const isLeft = x > bbox.left + bbox.width / 2;
    const label = text.length > NOTE_LETTERS ? `${text.slice(0, NOTE_LETTERS - 1)}…` : text;
    const { width } = ctx.measureText(label);
    const left = isLeft ? x - width - NOTE_GAP * scale : x + NOTE_GAP * scale;
    const free = ends.findIndex((end) => end < left);
    const line = free < 0 ? ends.length : free;
    // The list below the chart has all notes.
    if (line >= NOTE_LINES) continue;
    ends[line] = left + width + NOTE_GAP * scale;
    ctx.fillText(label, left, bbox.top + line * 1.3 * TEXT_PIXELS * scale);
  }
  ctx.restore();
}

function strokes(
  { label, filled, isReference, hasEndPoint }: Line,
  stroke: string,
  ground: string,
  isDense: boolean,
): uPlot.Series[] {
  const width = isReference ? 1.25 : isDense ? 1.5 : 2;
  const ended: uPlot.Series = {
    ...SMOOTH,
    label,
    stroke,
    width,
    points: { show: false, size: 4, fill: stroke, filter: isolated },
  };
  if (hasEndPoint) {
    ended.width = 2.5;
    ended.points = { show: false, size: 8, fill: stroke, filter: lastNumber };
  }
  if (filled) ended.fill = `color-mix(in srgb, ${stroke} 12%, transparent)`;
  const running: uPlot.Series = {
    label: `${label}, running`,
    stroke,
    width,
    dash: [4, 4],
    points: { show: false, size: 7, width: 1.5, fill: ground, stroke, filter: lastOnly },
  };
  return [ended, running];
}

/** Draws a point for a number between two gaps, which has no line. */
const isolated: uPlot.Series.Points.Filter = (plot, series) => {
  const values = plot.data[series] ?? [];
  const is = (at: number) => values[at] !== null && values[at] !== undefined;
  const alone = [...values.keys()].filter((at) => is(at) && !is(at - 1) && !is(at + 1));
  return alone.length > 0 ? alone : null;
};

const lastNumber: uPlot.Series.Points.Filter = (plot, series) => {
  const last = Array.from(plot.data[series] ?? []).findLastIndex((value) => value !== null);
  return last < 0 ? null : [last];
};

/** Draws the hollow point at the end of a running line. */
const lastOnly: uPlot.Series.Points.Filter = (plot, series) => {
  const values = plot.data[series] ?? [];
  const last = values.length - 1;
  return values[last] === null || values[last] === undefined ? null : [last];
};

function timeLabel(time: number, apart: number): string {
  const isMidnight = wallClock(time) % 86_400 === 0;
  if (apart < 86_400 && !isMidnight) return clock(time);
  return siteFormat({ weekday: "short", day: "numeric" }).format(time * 1_000);
}

/** Returns the top of the axis: slightly more than the largest number. */
function niceTop(max: number | null, empty: number): number {
  return max === null || max <= 0 ? empty : max * 1.08;
}
