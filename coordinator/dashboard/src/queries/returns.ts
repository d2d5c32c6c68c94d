// Returns within visits, as from a payment provider. They have a `source`, which must not stand in for that of a direct
// visit.

import { type Entry, entries, text } from "../answers/answer";
import type { Answer, Query } from "../live";
import type { Schema } from "../state/schema";

/** Adds the measures that tell returns from arrivals. */
export function withReturns(query: Query, schema: Schema): Query {
  const measures = ["visits", "visit_views"].filter((name) => schema.measures.has(name));
  return { ...query, measures: [...new Set([...(query.measures ?? []), ...measures])] };
}

export function isReturn(row: Entry): boolean {
  return row["visits"] === 0 && Boolean(row["visit_views"]);
}

export function hasOnlyReturns(answer: Answer | undefined): boolean {
  const rows = entries(answer).filter((row) => text(row, "source") !== "");
  return rows.some(isReturn) && rows.every((row) => isReturn(row) || row["views"] === 0);
}
