// Judges links by the clicks that their places on the page usually get.

/** Clicks from which the usual shares of places are more than chance. */
export const ENOUGH_CLICKS = 200;
/** Smallest ratio to the usual clicks that gets a mark. */
const RATIO = 1.5;
/** Smallest difference that gets a mark, in standard deviations. Chance exceeds it for about one link in a hundred. */
const DEVIATIONS = 2.5;
const MIN_CLICKS = 5;

export interface PlacedLink {
  /** Positions of all links to the same page, from 1. */
  places: number[];
  clicks: number;
}

export interface Verdict {
  mark: "more" | "less" | "";
  /** Clicks that these places would usually have at this moment. */
  usual: number;
}

/** Returns a verdict for each link, or undefined while the earlier clicks by place are too few. */
export function judge(links: PlacedLink[], earlier: ReadonlyMap<number, number>): Verdict[] | undefined {
  if (sum([...earlier.values()]) < ENOUGH_CLICKS) return undefined;
  // The half click keeps a place without earlier clicks from making any click remarkable.
  const weighted = links.map(({ places, clicks }) => ({ clicks, weight: 0.5 + sum(places.map((place) => earlier.get(place) ?? 0)) }));
  const verdicts = (ordinary: typeof weighted): Verdict[] => {
    const scale = sum(ordinary.map(({ clicks }) => clicks)) / sum(ordinary.map(({ weight }) => weight));
    return weighted.map(({ clicks, weight }) => ({ mark: markOf(clicks, weight * scale), usual: weight * scale }));
  };
  // One very successful story must not make all others look weak.
  const first = verdicts(weighted);
  return verdicts(weighted.filter((_, index) => first[index]?.mark !== "more"));
}

function markOf(clicks: number, usual: number): Verdict["mark"] {
  // The square root of a random count has a standard deviation of a half.
  const deviations = 2 * (Math.sqrt(clicks) - Math.sqrt(usual));
  if (deviations > DEVIATIONS && clicks >= Math.max(MIN_CLICKS, RATIO * usual)) return "more";
  return deviations < -DEVIATIONS && usual >= Math.max(MIN_CLICKS, RATIO * clicks) ? "less" : "";
}

function sum(numbers: number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
