// Divides the clicks to a page among the links that lead to it.
//
// A view names the page that it came from, but not the link. A click names the place of its link, but not the target.
// The two describe the same clicks only while the order of links stays the same, so places are used only if both counts
// agree.

/** A click and its view arrive apart, and some readers leave before the view is sent. */
const TOLERANCE = 0.2;
const TOLERATED_CLICKS = 2;

export interface PlacedLink {
  /** Positions of all links to the same page, from 1. */
  places: number[];
  clicks: number;
}

/** Link that gets a label. */
export interface Spot {
  place: number;
  clicks: number;
  /** Number of links among which these clicks cannot be divided; 1 if they are this link's own. */
  links: number;
}

/**
 * Returns the spots of each target, the most clicked one first. Each target has at least one.
 * Links at `minor` places, such as the picture above a headline, count for the nearest other link to their target.
 */
export function findSpots(
  targets: PlacedLink[],
  byPlace: ReadonlyMap<number, number>,
  minor: ReadonlySet<number>,
): Spot[][] {
  const isSameOrder = agrees(targets, byPlace);
  return targets.map(({ places, clicks }) => {
    const spots = places.filter((place) => !minor.has(place)).map((place) => ({ place, clicks: 0, links: 1 }));
    const undivided = [{ place: spots[0]?.place ?? places[0] ?? 0, clicks, links: Math.max(1, spots.length) }];
    if (spots.length < 2 || clicks === 0 || !isSameOrder || !agrees([{ places, clicks }], byPlace)) return undivided;
    for (const place of places.filter((place) => byPlace.has(place))) {
      const nearest = spots.reduce((best, spot) =>
        Math.abs(spot.place - place) <= Math.abs(best.place - place) ? spot : best,
      );
      nearest.clicks += byPlace.get(place) ?? 0;
    }
    const clicked = spots.filter((spot) => spot.clicks > 0).sort((a, b) => b.clicks - a.clicks);
    return clicked.length > 0 ? clicked : undivided;
  });
}

/** Returns true if the clicks at the places of these links are about the views of their targets. */
export function agrees(targets: PlacedLink[], byPlace: ReadonlyMap<number, number>): boolean {
  let difference = 0;
  let total = 0;
  for (const { places, clicks } of targets) {
    difference += Math.abs(places.reduce((rest, place) => rest - (byPlace.get(place) ?? 0), clicks));
    total += clicks;
  }
  return difference <= Math.max(TOLERATED_CLICKS, TOLERANCE * total);
}
