// Rates of each stage over the last minutes, as sparklines.

import type { Flow } from "../../gen/tidemark/v1/services_pb";

/** Maximum number of rates per stage: two minutes at the usual interval. */
const MAX_RATES = 120;
const WIDTH = 120;
const HEIGHT = 18;

/** Recent rates by stage. */
export class RateHistory {
  private readonly byStage = new Map<string, number[]>();
  private newest = 0n;

  /** Adds a report. Repeated reports are ignored. */
  add(flow: Flow): void {
    if (flow.timeMs <= this.newest) return;
    this.newest = flow.timeMs;
    for (const { name, perSecond } of flow.stages) {
      const kept = this.byStage.get(name) ?? [];
      kept.push(perSecond);
      if (kept.length > MAX_RATES) kept.shift();
      this.byStage.set(name, kept);
    }
  }

  of(stage: string): number[] {
    return this.byStage.get(stage) ?? [];
  }
}

/** Draws the rates, scaled to the highest one. */
export function RateLine({ rates }: { rates: number[] }) {
  const most = Math.max(...rates, 1e-9);
  const points = rates.map((rate, n) => {
    const x = (n / Math.max(1, rates.length - 1)) * WIDTH;
    return `${x.toFixed(1)},${(HEIGHT - 1 - (rate / most) * (HEIGHT - 2)).toFixed(1)}`;
  });
  return (
    <svg class="flow-rates" viewBox={`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
      <polyline points={points.join(" ")} vector-effect="non-scaling-stroke" />
    </svg>
  );
}
