// A shared link shows no pages together with a city or a campaign in periods under an hour. They could reveal what one
// person reads.
//
// The coordinator enforces the rule, in `query/link_scope.rs`. The views follow it, so that it refuses none of them.

import { IS_SHARED_PAGE } from "../live/token";
import { type Filters, parseCondition } from "../state/address";

export const OF_FEW_READERS = ["campaign", "city", "visit_campaign"];

/** Returns true if a shared link may not show minutes with these filters. */
export function hidesMinutes(where: Filters): boolean {
  return IS_SHARED_PAGE && Object.keys(where).some((name) => OF_FEW_READERS.includes(parseCondition(name).dimension));
}
