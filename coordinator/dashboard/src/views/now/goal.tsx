// Card with today's conversions of the site's goal, and the story that won most of them.

import { entries, figure, text } from "../../answers/answer";
import type { Answers, Queries } from "../../live";
import { Gap } from "../../parts/facts";
import { linkTo } from "../../parts/link";
import type { ViewProps } from "../../parts/problems";
import { UsualMark } from "../../parts/usual/mark";
import { type Scope, withFilters } from "../../queries";
import { CONVERSIONS, goalName, siteGoalQuery } from "../../queries/goals";
import { pageColumns } from "../../queries/pages";
import { readStanding, versusUsual } from "../../queries/usual";
import { exact } from "../../text/format";
import { readableUrl } from "../../text/names";

export function goalQueries(scope: Scope): Queries {
  const recent = siteGoalQuery(scope);
  if (!recent) return {};
  const goal = { ...recent, from: "today" };
  const stories = { ...goal, groupBy: pageColumns(scope, ["title"], "visit_story"), limit: 1 };
  return {
    goal,
    goalStory: withFilters(stories, { dimension: "visit_story", notIn: [""] }),
    goalVersus: versusUsual(goal),
  };
}

export function GoalToday({
  answers: { goal, goalStory, goalVersus },
  address,
  navigate,
}: { answers: Answers } & Pick<ViewProps, "address" | "navigate">) {
  const name = goalName(goal);
  if (name === undefined) return null;
  const [story] = entries(goalStory);
  return (
    <section class="panel now-goal" aria-label="Goal" data-testid="goal-today">
      <h2>
        <a {...linkTo(address, { view: "goals", range: "today" }, navigate)}>
          <bdi>{name}</bdi> today
        </a>
      </h2>
      <Gap answer={goal} />
      <p class="outcome">
        <b>{exact(figure(goal, CONVERSIONS))}</b>{" "}
        <UsualMark standing={readStanding(entries(goalVersus)[0], CONVERSIONS)} />
        {story && (
          <small>
            {exact(Number(story[CONVERSIONS]))} won by “
            <bdi>{text(story, "visit_story.title") || readableUrl(text(story, "visit_story"))}</bdi>”
          </small>
        )}
      </p>
    </section>
  );
}
