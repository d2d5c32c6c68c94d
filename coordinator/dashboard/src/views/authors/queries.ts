// Queries for the table of authors or sections, and their answers side by side.

import { type Entry, entries, number, sum } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import type { Answer, Answers, Queries } from "../../live";
import { type Scope, countOf, countQuery, withAllRows, withFilters } from "../../queries";
import { CONVERSIONS, siteGoalQuery } from "../../queries/goals";
import { probeQueries } from "../../queries/imported";
import { STORY_AGE, STORY_LENGTH, type Schema, desksOf, isDerived } from "../../state/schema";
import { perCount } from "../../text/measures";

/** Values of the lists by age and by length, in their natural order. */
export const BANDS: Record<string, string[]> = {
  [STORY_AGE]: ["first_day", "first_week", "first_month", "older"],
  [STORY_LENGTH]: ["0-299", "300-599", "600-1199", "1200+"],
};

/** Returns the fields by which the view can list. */
export function listsOf(schema: Schema): string[] {
  const hasLength = schema.dimensions.includes(STORY_LENGTH);
  return [
    ...desksOf(schema),
    ...(isDerived(schema, STORY_AGE) ? [STORY_AGE] : []),
    ...(hasLength ? [STORY_LENGTH] : []),
  ];
}

export function authorQueries(scope: Scope, dimension: string): Queries {
  const { audience, schema } = scope;
  const count = countOf(scope);
  const ofPeople = ["visitors", "engaged_ms", "exit_rate"].filter(
    (name) => audience === "people" && schema.measures.has(name),
  );
  const ofStories = schema.dimensions.includes("published_at") ? ["url.stories", "url.new_stories"] : [];
  const whole = withAllRows({ ...countQuery(scope), groupBy: [dimension] });
  const goal = siteGoalQuery(scope, "visit_story");
  return {
    totals: { ...whole, measures: [count, ...ofPeople] },
    pages: {
      ...withFilters(whole, { dimension, notIn: [""] }),
      measures: [count, "url.count", ...ofStories],
      isLate: true,
      isOptional: true,
    },
    ...(goal && { goal: withAllRows({ ...goal, groupBy: [`visit_story.${dimension}`] }) }),
    ...probeQueries(scope, "range"),
  };
}

/** Returns true if no page has a time of publication. The table counts pages instead of stories then. */
export function lacksStories(pages: Answer | undefined): boolean {
  return ifComplete(pages) !== undefined && sum(entries(pages), "url.stories") === 0;
}

/** Returns a row for each value with views or conversions. */
export function authorRows({ totals, pages, goal }: Answers, dimension: string, count: string): Entry[] {
  const counted = new Map(entries(ifComplete(pages)).map((row) => [row[dimension], row]));
  const won = new Map(entries(goal).map((row) => [row[`visit_story.${dimension}`], row[CONVERSIONS]]));
  const isDated = !lacksStories(pages);
  const viewed = entries(totals).filter((row) => row[count]);
  const names = new Set(viewed.map((row) => row[dimension]));
  // A conversion follows the present byline of its story, which may have no views in the range.
  const unviewed = [...won.keys()].filter((name) => ifComplete(totals) && !names.has(name));
  return [...viewed, ...unviewed.map((name): Entry => ({ [dimension]: name, [count]: 0 }))]
    .filter((row) => row[dimension])
    .map((row) => {
      const stories = counted.get(row[dimension]);
      const read = number(stories?.[isDated ? "url.stories" : "url.count"]);
      return {
        ...row,
        stories: read,
        views_per_story: dimension in BANDS && read ? Math.round(Number(row[count]) / read) : null,
        new_stories: isDated ? number(stories?.["url.new_stories"]) : null,
        engaged_ms: row["engaged_ms"] || null,
        time_per_view_ms: perCount("engaged_ms", number(row["engaged_ms"]), number(row[count])),
        conversions: ifComplete(goal) ? (won.get(row[dimension]) ?? 0) : null,
      };
    });
}
