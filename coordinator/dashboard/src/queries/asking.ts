// Single queries whose answers must be complete: a comparison with a part of the data would look like a verdict.
//
// Does not own: the client, and the renewal of results (polled.ts).

import type { Answer, Query } from "../live";
import { type Entry, entries } from "../answers/answer";
import { type Completeness, completenessOf } from "../answers/completeness";

export type Ask = (query: Query) => Promise<Answer>;

const RETRIES = 2;

/**
 * Repeats a query that some servers did not answer. The first read of an old day may time out, and would end a whole
 * series of queries.
 */
export function withRetries(ask: Ask): Ask {
  return async (query) => {
    let answer = await ask(query);
    for (let retry = 0; retry < RETRIES && completenessOf({ answer }).isTemporary; retry++) answer = await ask(query);
    return answer;
  };
}

export class IncompleteError extends Error {
  constructor(readonly completeness: Completeness) {
    super(completeness.text);
  }
}

/** Returns the rows of an answer. Throws if data is missing. */
export function completeRows(answer: Answer): Entry[] {
  const completeness = completenessOf({ answer });
  if (!completeness.isComplete) throw new IncompleteError(completeness);
  return entries(answer);
}

/**
 * Returns the rows of an answer, or undefined if a part of them is no longer stored. Throws if a part is missing for
 * now.
 */
export function storedRows(answer: Answer): Entry[] | undefined {
  const { isComplete, isTemporary } = completenessOf({ answer });
  return isComplete || isTemporary ? completeRows(answer) : undefined;
}
