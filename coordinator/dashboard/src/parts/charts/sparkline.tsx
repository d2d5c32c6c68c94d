// Small line without axes, for table rows.

const WIDTH = 112;
const HEIGHT = 24;
const EDGE = 2;

/** Maximum number of points. More would be noise at this size. */
const MAX_POINTS = 60;

/** Combines steps if there are too many. The running step is left out then, because it is incomplete. */
function downsample({ values, running }: { values: (number | null)[]; running: number }): {
  values: (number | null)[];
  running: number;
} {
  if (values.length <= MAX_POINTS) return { values, running };
  const together = Math.ceil(running / MAX_POINTS);
  const count = Math.floor(running / together);
  const first = running - count * together;
  const sum = (from: number) =>
    values.slice(from, from + together).reduce<number>((sum, value) => sum + (value ?? 0), 0);
  return { values: Array.from({ length: count }, (_, n) => sum(first + n * together)), running: count };
}

/** Draws the completed steps as a solid line, and the running step dashed. */
export function Sparkline({ label, ...all }: { values: (number | null)[]; running: number; label: string }) {
  const { values, running } = downsample(all);
  const top = Math.max(1, ...values.map((value) => value ?? 0));
  const apart = values.length > 1 ? WIDTH / (values.length - 1) : 0;
  const point = (value: number | null, at: number) =>
    `${(at * apart).toFixed(1)},${(HEIGHT - EDGE - ((value ?? 0) / top) * (HEIGHT - 2 * EDGE)).toFixed(1)}`;
  const points = values.map(point);
  const ended = points.slice(0, running);
  const rest = points.slice(Math.max(0, running - 1));
  const line = {
    fill: "none",
    stroke: "currentColor",
    "stroke-width": 1.5,
    "vector-effect": "non-scaling-stroke",
  } as const;
  return (
    <svg class="spark" viewBox={`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label={label}>
      {ended.length > 1 && <polyline points={ended.join(" ")} {...line} />}
      {rest.length > 1 && <polyline points={rest.join(" ")} {...line} stroke-dasharray="2 2" opacity="0.7" />}
    </svg>
  );
}
