// A shared link shows no pages together with a city or a campaign in periods under an hour. They could reveal what one
// person reads.
//
// The coordinator enforces the rule, in `query/link_scope.rs`. The views follow it, so that it refuses none of them.

import { IS_SHARED_PAGE } from "../live/token";
import { type Filters, parseCondition } from "../state/address";
import { type Range, STEP_SECONDS } from "../state/ranges";

export const OF_FEW_READERS = ["campaign", "city", "visit_campaign"];

/** Returns true if a shared link may not show minutes with these filters. */
export function hidesMinutes(where: Filters): boolean {
  return IS_SHARED_PAGE && Object.keys(where).some((name) => OF_FEW_READERS.includes(parseCondition(name).dimension));
}

/** Returns true if less than an hour of a range has passed, as of today at 00:30. */
export function isUnderAnHour({ start, seconds }: Range, now: number): boolean {
  return Math.min(seconds, start === undefined ? seconds : now - start) < STEP_SECONDS["1h"];
}
