// Corrections in words.

import type { Answers, Filter } from "../live";
import type { HiddenEvents } from "../live/settings";
import { dimensionTitle, valueName } from "./names";

/** Returns each correction of some answers once. */
export function appliedCorrections(answers: Answers): string[] {
  const applied = Object.values(answers).flatMap((answer) => answer?.facts?.corrections ?? []);
  return [...new Set(applied.map(({ summary, reason }) => (reason === "" ? summary : `${summary}: ${reason}`)))];
}

/** Returns true if a correction also hides the events that are still to come. The server ends it in the year 2100. */
export function isOngoing({ to }: HiddenEvents): boolean {
  return Date.parse(to) >= Date.UTC(2100, 0);
}

export function describeFilters(filters: readonly Filter[]): string {
  return (
    filters
      .map((filter) => `${dimensionTitle(filter.dimension.replace(/^event\./, ""))} ${condition(filter)}`)
      .join(", ") || "All events"
  );
}

function condition({
  dimension,
  in: listed = [],
  notIn = [],
  containsAnyCase,
  contains = containsAnyCase,
  prefix,
  suffix,
  part,
}: Filter): string {
  if (contains) return `contains ${contains}`;
  if (prefix) return `begins with ${prefix}`;
  if (suffix) return `ends with ${suffix}`;
  if (part) return `is in part ${part}`;
  // A filter lists all spellings of a country.
  const values = [...listed, ...notIn];
  const spelled = values.map((value) => (values.includes(value.toUpperCase()) ? value.toUpperCase() : value));
  const names = new Set(spelled.map((value) => valueName(dimension, value)));
  return `${notIn.length > 0 ? "is not" : "is"} ${[...names].join(" or ")}`;
}
