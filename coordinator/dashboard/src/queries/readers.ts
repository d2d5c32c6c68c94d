// Notice about a filter of readers whom a site does not tell apart.
//
// Without it, a site that does not name its subscribers would seem to have none.

import { entries, seconds, text } from "../answers/answer";
import { ifComplete } from "../answers/completeness";
import type { Answers, Queries } from "../live";
import { STEP_SECONDS } from "../state/ranges";
import { readerFilters } from "../state/readers";
import { mainMeasure } from "../state/schema";
import { stepLabel } from "../text/format";
import { MISSING } from "../text/missing";
import type { Scope } from "./index";

const DAY = STEP_SECONDS["1d"];
const EVERY_MS = 60_000;

function chosenDimensions({ where, schema }: Scope): string[] {
  return Object.keys(readerFilters(where))
    .flatMap((name) => (name === "loyalty" ? ["visitor_type", name] : name))
    .filter((name) => schema.dimensions.includes(name));
}

export function readerQueries(scope: Scope): Queries {
  const { site, range, schema } = scope;
  // The few readers of some minutes say little about the site.
  const from = range.start === undefined ? "-24h" : range.from;
  const days = { site, from, to: range.to, granularity: "1d", measures: [mainMeasure(schema)], limit: 2 };
  return Object.fromEntries(
    chosenDimensions(scope).map((name) => [
      `told.${name}`,
      { ...days, groupBy: [name], everyMs: EVERY_MS, isLate: true, isOptional: true },
    ]),
  );
}

/** Returns the notice about a dimension that the views lack, on all days or on the first ones. */
export function readerNotice(scope: Scope, answers: Answers): string | undefined {
  for (const dimension of chosenDimensions(scope)) {
    const rows = entries(ifComplete(answers[`told.${dimension}`])).filter((row) => row[mainMeasure(scope.schema)]);
    const told = rows.find((row) => text(row, dimension) !== "");
    if (told?.["time"] === rows[0]?.["time"]) continue;
    return told
      ? `No such readers are known before ${stepLabel(seconds(told["time"]), DAY)}. The site may not have told them apart until then.`
      : MISSING[dimension];
  }
  return undefined;
}
