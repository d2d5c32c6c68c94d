// Completeness of the answers that a view shows.
//
// Only this module decides if data is missing.

import { Cause } from "../gen/tidemark/v1/query_pb";
import type { Answer, Answers } from "../live";
import { counted, share } from "../text/format";

type Facts = NonNullable<Answer["facts"]>;

/** Maximum number of reasons. Each answer may have reasons of its own. */
const MAX_REASONS = 5;

export interface Completeness {
  isComplete: boolean;
  /** Words for people, without a full stop. */
  text: string;
  /** Each missing part with its reason. */
  reasons: string[];
  /**
   * True if some parts of the cluster did not answer. They are back by themselves, unlike data that is damaged or no
   * longer kept.
   */
  isTemporary: boolean;
}

/** Describes what is missing in these answers together. Answers that have not arrived yet say nothing. */
export function completenessOf(answers: Answers): Completeness {
  const facts = Object.values(answers).flatMap((answer) => answer?.facts ?? []);
  const partial = facts.filter(({ complete }) => !complete);
  if (partial.length === 0) return { isComplete: true, text: "All data is included", reasons: [], isTemporary: false };
  const missing = partial.flatMap((facts) => facts.missing);
  const reasons = [...new Set(missing.map(({ node, reason }) => (node === "" ? reason : `${node}: ${reason}`)))];
  const more = reasons.length - MAX_REASONS;
  return {
    isComplete: false,
    text: missingInWords(Math.max(...partial.map(missingShare)), partial.length === facts.length),
    reasons: more > 0 ? [...reasons.slice(0, MAX_REASONS), counted(more, "more reasons")] : reasons,
    isTemporary: missing.some(({ shards }) => shards > 0),
  };
}

/**
 * Returns an answer only if it is complete. A change between parts of two periods can have any size, and the wrong
 * sign.
 */
export function ifComplete(answer: Answer | undefined): Answer | undefined {
  return answer?.facts?.complete === false ? undefined : answer;
}

/** Returns an answer with `versus` only if its earlier period is a basis for a comparison. */
export function ifComparable(answer: Answer | undefined): Answer | undefined {
  return answer?.facts?.versusHardlyCounted ? undefined : ifComplete(answer);
}

function missingInWords(part: number, isEverywhere: boolean): string {
  if (part >= 1)
    return isEverywhere ? "No numbers are available at the moment" : "Some numbers are missing at the moment";
  return part > 0 ? `About ${share(part)} of the data is missing` : "Some data may be missing";
}

/**
 * Returns the largest part of the data that an answer lacks. It is 0 if only events of some time or some node may be
 * missing.
 */
function missingShare(facts: Facts): number {
  const named = facts.missing.reduce((sum, { share }) => sum + share, 0);
  return named > 0 ? Math.min(1, named) : facts.shardsAsked > 0 ? 1 - facts.shardsAnswered / facts.shardsAsked : 0;
}

/** Returns true if an answer lacks only the hours of days that are stored as a whole. */
export function lacksHours(answer: Answer | undefined): boolean {
  const missing = answer?.facts?.missing ?? [];
  return missing.length > 0 && missing.every(({ cause }) => cause === Cause.WHOLE_DAYS_ONLY);
}
