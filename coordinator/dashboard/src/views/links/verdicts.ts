// Judges links by their share of the clicks, compared with an earlier share.

/** Clicks from which the usual shares of places are more than chance. */
const ENOUGH_CLICKS = 200;
/** Smallest ratio to the usual clicks that gets a mark. */
const RATIO = 1.5;
/** Smallest difference that gets a mark, in standard deviations. Chance exceeds it for about one link in a hundred. */
const DEVIATIONS = 2.5;
export const MIN_CLICKS = 5;

export interface PlacedLink {
  /** Positions of all links to the same page, from 1. */
  places: number[];
  clicks: number;
}

export interface Verdict {
  mark: "more" | "less" | "";
  /** Clicks that the earlier share would give at this moment. */
  usual: number;
}

/** Returns a verdict for each link, or undefined while the earlier clicks by place are too few. */
export function judge(links: PlacedLink[], earlier: ReadonlyMap<number, number>): Verdict[] | undefined {
  if (sum([...earlier.values()]) < ENOUGH_CLICKS) return undefined;
  return compareShares(
    links.map(({ places, clicks }) => ({ clicks, earlier: sum(places.map((place) => earlier.get(place) ?? 0)) })),
  );
}

export function compareShares(links: { clicks: number; earlier: number }[]): Verdict[] {
  // The half click keeps a link without earlier clicks from making any click remarkable.
  const weighted = links.map(({ clicks, earlier }) => ({ clicks, weight: 0.5 + earlier }));
  const verdicts = (ordinary: typeof weighted): Verdict[] => {
    const scale = sum(ordinary.map(({ clicks }) => clicks)) / sum(ordinary.map(({ weight }) => weight));
    return weighted.map(({ clicks, weight }) => ({
      mark: markOf(clicks, weight * scale, scale),
      usual: weight * scale,
    }));
  };
  // One very successful story must not make all others look weak.
  const first = verdicts(weighted);
  return verdicts(weighted.filter((_, index) => first[index]?.mark !== "more"));
}

function markOf(clicks: number, usual: number, scale: number): Verdict["mark"] {
  // The square root of a random count has a standard deviation of a half. The earlier count is random, too.
  const deviations = (2 * (Math.sqrt(clicks) - Math.sqrt(usual))) / Math.sqrt(1 + scale);
  if (deviations > DEVIATIONS && clicks >= Math.max(MIN_CLICKS, RATIO * usual)) return "more";
  return deviations < -DEVIATIONS && usual >= Math.max(MIN_CLICKS, RATIO * clicks) ? "less" : "";
}

export function sum(numbers: number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
