// A shared link shows no pages together with a city or a campaign in periods under an hour. They could reveal what one
// person reads.
//
// The coordinator enforces the rule, in `query/link_scope.rs`. The views follow it, so that it refuses none of them.

import { IS_SHARED_PAGE, linkFilters } from "../live/token";
import { type Filters, parseCondition } from "../state/address";
import { type Range, STEP_SECONDS } from "../state/ranges";

export const OF_FEW_READERS = ["campaign", "city", "visit_campaign"];

/** Returns the dimensions of these filters, and of those that a shared link adds. */
export function filteredDimensions(where: Filters): string[] {
  return [...Object.keys(where).map(parseCondition), ...linkFilters].map(({ dimension }) => dimension);
}

export function hasFewReaders(where: Filters): boolean {
  return filteredDimensions(where).some((name) => OF_FEW_READERS.includes(name));
}

/** Returns true if a shared link may not show minutes with these filters. */
export function hidesMinutes(where: Filters): boolean {
  return IS_SHARED_PAGE && hasFewReaders(where);
}

/** Returns true if less than an hour of a range has passed, as of today at 00:30. */
export function isUnderAnHour({ start, seconds }: Range, now: number): boolean {
  return Math.min(seconds, start === undefined ? seconds : now - start) < STEP_SECONDS["1h"];
}

/** Returns true if a range shows periods under an hour. */
export function hasMinutes(range: Range, now: number): boolean {
  return range.granularity === "5m" || isUnderAnHour(range, now);
}
