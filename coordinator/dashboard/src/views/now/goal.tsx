// Card with today's conversions of the site's goal, and the page that won most of them.

import { entries, figure, text } from "../../answers/answer";
import type { Answers, Queries } from "../../live";
import { Gap } from "../../parts/facts";
import { linkTo } from "../../parts/link";
import type { ViewProps } from "../../parts/problems";
import { UsualMark } from "../../parts/usual/mark";
import { type Scope, withFilters } from "../../queries";
import { CONVERSIONS, REVENUE, goalName, revenueQuery, siteCredit, siteGoalQuery } from "../../queries/goals";
import { pageColumns } from "../../queries/pages";
import { WHY, readStanding, versusUsual } from "../../queries/usual";
import { exact } from "../../text/format";
import { readableUrl } from "../../text/names";
import { ifComplete } from "../../answers/completeness";
import { formatMoney, readMoney } from "../../answers/money";
import { Reason, readReason } from "../../parts/usual/reason";

export function goalQueries(scope: Scope): Queries {
  const recent = siteGoalQuery(scope);
  if (!recent) return {};
  const goal = { ...recent, from: "today" };
  const credit = siteCredit(scope.schema);
  const stories = { ...goal, groupBy: pageColumns(scope, ["title"], credit), limit: 1 };
  return {
    goal,
    goalStory: withFilters(stories, { dimension: credit, notIn: [""] }),
    goalVersus: versusUsual(goal, WHY),
    ...(scope.schema.lacksStories && { goalRevenue: revenueQuery(goal, scope.schema) }),
  };
}

export function GoalToday({
  answers: { goal, goalStory, goalVersus, goalRevenue },
  scope,
  address,
  navigate,
}: { answers: Answers; scope: Scope } & Pick<ViewProps, "address" | "navigate">) {
  const name = goalName(goal);
  if (name === undefined) return null;
  const credit = siteCredit(scope.schema);
  const revenue = readMoney(entries(ifComplete(goalRevenue)), REVENUE);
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
        {revenue.size > 0 && <span class="now-revenue">{formatMoney(revenue)} </span>}
        <UsualMark standing={readStanding(entries(goalVersus)[0], CONVERSIONS)} />
        {story && !readReason(goalVersus) && (
          <small>
            {exact(Number(story[CONVERSIONS]))} {credit === "visit_entry" ? "began on" : "won by"} “
            <bdi>{text(story, `${credit}.title`) || readableUrl(text(story, credit))}</bdi>”
          </small>
        )}
      </p>
      <Reason answer={goalVersus} navigate={navigate} />
    </section>
  );
}
