// Panel that says in a sentence and a chart if a story has more views than others had at its age.

import { entries, number, text } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import { own } from "../../data/own";
import type { Answer, Query } from "../../live";
import { type Scope, countQuery } from "../../queries";
import { PANEL_MS, readStanding, usualProblem, versusUsual } from "../../queries/usual";
import type { Elapsed } from "../charts/chart";
import { counted, exact, timeSpan } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { useSharedLink } from "../../state/shared-link";
import { memo } from "../memo";
import { spanOf } from "./mark";
import { UsualPanel, thereAre } from "./panel";

const TITLE = "This story against the usual";
/** Reasons for which a story has no curve. */
const NO_CURVE: Record<string, string> = {
  too_young: "The comparison begins a minute after the time of publication that the page names.",
  before_counting:
    "This story was published before the site’s stories were counted, so its first views are unknown. Newer stories are compared here.",
};

const AGES: Elapsed = { tick: (age) => (age === 0 ? "0" : timeSpan(age)), point: (age) => `after ${timeSpan(age)}` };

/** Returns the query for the curve of the page that the filters select. */
export function storyQuery(scope: Scope): Query {
  const { site, filters, measures } = countQuery(scope);
  return versusUsual({ site, filters, measures, granularity: "5m" }, "usual:age", PANEL_MS);
}

interface Props {
  answer: Answer | undefined;
  count: string;
  ignoresFilters: boolean;
}

export const StoryPanel = memo(({ answer, count, ignoresFilters }: Props) => {
  const isPart = Object.keys(useSharedLink()?.where ?? {}).length > 0;
  const rows = entries(ifComplete(answer));
  const latest = rows.findLast((row) => row[count] !== null) ?? rows[0];
  if (!latest) return <UsualPanel title={TITLE} problem={usualProblem(answer)} />;
  const obstacle = own(NO_CURVE, text(latest, `reason.${count}`));
  if (obstacle !== undefined)
    return (
      <UsualPanel title={TITLE}>
        <p class="muted">{obstacle}</p>
      </UsualPanel>
    );
  const standing = readStanding(latest, count);
  const samples = number(latest[`samples.${count}`]) ?? 0;
  const section = text(latest, "story.section");
  const plot = {
    name: "This story",
    rows,
    positions: rows.map((row) => Number(row["story.age_s"])),
    count,
    axis: AGES,
  };
  return (
    <UsualPanel title={TITLE} verdict={standing?.verdict} plot={plot}>
      <p class="standing" data-testid="standing">
        <b>{counted(Number(latest[count]), measureTitle(count).toLowerCase())}</b> in its first{" "}
        {timeSpan(Number(latest["story.age_s"]))}.{" "}
        {standing && <span class="usual-span">Usual at that age: {spanOf(standing)}.</span>}
      </p>
      <p class="muted">
        {standing ? (
          <>
            Compared with {exact(samples)} other stories of{" "}
            {section === "" ? (
              "the site"
            ) : (
              <>
                the section <bdi>{section}</bdi>
              </>
            )}
            {isPart && " that this link shows"} from the same week, allowing for the time of day.
          </>
        ) : (
          `There is no usual yet. It takes 10 other stories of the same week that were counted up to this age, and ${thereAre(samples)}.`
        )}
        {ignoresFilters && " Only filters of readers apply here."}
      </p>
    </UsualPanel>
  );
});
