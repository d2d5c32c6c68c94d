// Chart of a story. It begins at the publication, and has steps of five minutes while the story is young.

import { entries, seconds } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import type { Answers, Queries } from "../../live";
import { type Scope, countQuery } from "../../queries";
import { fineSteps, lengthInDays } from "../../state/ranges";
import { hidesMinutes } from "../../queries/few-readers";

/** The age is not known before the answers, so a day is asked for in both steps. */
export function storyLineQueries(scope: Scope): Queries {
  const { range, measure, schema } = scope;
  if (schema.lacksStories || hidesMinutes(scope.where) || range.granularity !== "1h" || lengthInDays(range) > 1)
    return {};
  return { fineSeries: { ...countQuery(scope), measures: [measure], granularity: "5m", isOptional: true } };
}

/** Returns the properties of the chart's card. */
export function storyLine({ series, fineSeries }: Answers, { range, measure }: Scope, published: number) {
  const fine = ifComplete(fineSeries);
  // A story that was published again has earlier views.
  const counted = entries(fine ?? series).find((row) => row[measure]);
  const since = counted ? Math.min(published, seconds(counted["time"])) : published;
  const end = range.end ?? Date.now() / 1_000;
  if (since <= (range.start ?? end - range.seconds) || since >= end) return { answer: series };
  return fine && fineSteps(end - since) === "5m"
    ? { answer: fine, since, granularity: "5m" as const }
    : { answer: series, since };
}
