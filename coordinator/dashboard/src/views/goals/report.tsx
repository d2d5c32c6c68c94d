// Live numbers of one goal: its figures against the usual, its cards and its chart.

import { useEffect, useMemo, useState } from "preact/hooks";
import { entries, figure } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import { everyStep, seriesOf } from "../../answers/series";
import { Export } from "../../export/export";
import type { Answers } from "../../live";
import { AnswerFacts, Gap } from "../../parts/facts";
import { Comparison, Figure } from "../../parts/figures";
import { Problems, type ViewProps } from "../../parts/problems";
import { TimeChart } from "../../parts/charts/time-chart";
import { useScreenWithImportNotice } from "../../parts/imported";
import { probeQueries } from "../../queries/imported";
import type { Scope } from "../../queries";
import { readStanding } from "../../queries/usual";
import { useNow } from "../../state/hooks";
import { STEP_SECONDS, during } from "../../state/ranges";
import { NONE, exact, roughShare } from "../../text/format";
import { dimensionTitle } from "../../text/names";
import { useScope } from "../../queries/scope";
import { UsualMark } from "../../parts/usual/mark";
import { DesksCard, StoriesCard, VisitsCard, chosenDimensions } from "./cards";
import { CONVERSIONS, CONVERTING, RATE, REVENUE, ignoredFilters } from "../../queries/goals";
import { type Goal, type Question, funnelName, goalQueries, isAddedUp, withUnconverted } from "./goal";
import { formatAmount, formatMoney, readCurrency } from "../../answers/money";
import { listedRows, summed, unconvertedValues } from "./rows";
import { filteredDimensions } from "../../queries/few-readers";
import { STORY_AGE } from "../../state/schema";
import { Funnel } from "./funnel";
import { Reason } from "../../parts/usual/reason";

const CHART_HEIGHT = 200;
/** Many days have thousands of rows, of which a second changes few. */
const DAYS_MS = 5_000;

interface Props extends ViewProps, Pick<Question, "id"> {
  /** Undefined until the list of goals is there. The queries do not wait for it. */
  goal: Goal | undefined;
}

export function GoalReport({ id, goal, ...props }: Props) {
  const { address, schema, navigate } = props;
  const scope = useScope({ ...address, audience: "people", measure: "" }, schema);
  const [hasAllStories, setAllStories] = useState(false);
  const [opened, setOpened] = useState<string[]>([]);
  const [unconverted, setUnconverted] = useState<{ table: string; values: string[] }>();
  // The steps cannot follow a filter by age, which selects other stories on each day.
  const hasAge = filteredDimensions(scope.where).includes(STORY_AGE);
  const steps = hasAge ? [] : (goal?.steps ?? []);
  const asked = { scope, id, steps, hasAllStories, opened, ...chosenDimensions(scope) };
  const everyMs = scope.range.granularity === "1d" ? DAYS_MS : undefined;
  const queries = goalQueries(asked);
  const table = JSON.stringify(queries["origin"] ?? {});
  const values = unconverted?.table === table ? unconverted.values : [];
  const probed = { ...withUnconverted(queries, values), ...probeQueries(scope) };
  const screen = useScreenWithImportNotice(props, { ...asked, table }, probed, { subject: id, everyMs });
  const { answers, settings: question } = screen;
  // In a fixed order, so that the request stays when two sources swap places.
  const found = unconvertedValues(answers, "origin", question.cards["origin"] ?? "").sort();
  useEffect(() => setUnconverted({ table: question.table, values: found }), [question.table, JSON.stringify(found)]);
  if (!goal) return null;
  const unused = ignoredFilters(scope, asked.credit);
  // A pattern may ask for parameters that its pages lose.
  const hints = "url" in goal && goal.url.includes("?") ? answers["totals"]?.facts?.hints : undefined;
  const cards = { question, goal, answers, address, navigate, setOpened };
  return (
    <div class={screen.class}>
      <Problems {...screen} />
      {unused.length > 0 && (
        <p class="gap">
          Goals ignore the filter by {unused.map((name) => dimensionTitle(name).toLowerCase()).join(" and ")}.
        </p>
      )}
      {hints?.map((hint) => (
        <p key={hint} class="gap">
          {hint}
        </p>
      ))}
      <div class="explained">
        <GoalFigures scope={question.scope} answers={answers} />
        <Reason answer={answers["why"]} navigate={navigate} />
      </div>
      {steps.length > 0 && <Funnel goal={goal} answer={answers[funnelName(steps)]} scope={question.scope} />}
      {ifComplete(answers["totals"]) && !figure(answers["totals"], CONVERSIONS) ? (
        <>
          <p class="panel muted" data-testid="no-conversions">
            No conversions {during(question.scope.range)}.
          </p>
          {found.length > 0 && <VisitsCard card="origin" {...cards} />}
        </>
      ) : (
        <div class="goal-cards">
          <StoriesCard {...cards} onAll={setAllStories} />
          <VisitsCard card="origin" {...cards} />
          <GoalChart scope={question.scope} goal={goal} answers={answers} navigate={navigate} />
          <DesksCard {...cards} />
          <VisitsCard card="who" {...cards} />
        </div>
      )}
      <AnswerFacts facts={answers["totals"]?.facts} answers={screen.reported} />
    </div>
  );
}

interface Numbers {
  scope: Scope;
  answers: Answers;
}

function GoalFigures({ scope, answers }: Numbers) {
  const { totals } = answers;
  const { ended, usual, "usual.revenue": usualRevenue } = ifComplete(totals) ? answers : ({} as Answers);
  const [compared] = entries(usual);
  const { conversions, revenue } = summed(listedRows(answers, "totals"));
  const converting = figure(totals, CONVERTING) ?? 0;
  const [currency = ""] = revenue.keys();
  const inCurrency = entries(usualRevenue).find((row) => readCurrency(row) === currency);
  const isRevenuePartial = totals && answers["totals.revenue"]?.facts?.complete === false;
  return (
    <dl class="panel figures" aria-label="Figures">
      <Figure id="total-conversions" title="Conversions" value={totals ? exact(conversions) : NONE}>
        <Comparison ended={ended} usual={usual} scope={scope} measure={CONVERSIONS} count={CONVERSIONS} />
      </Figure>
      {totals && (
        <>
          <Figure
            id="total-converting"
            title="Converting visitors"
            value={converting > 0 || conversions === 0 ? exact(converting) : NONE}
            estimate={{ answer: totals, measure: CONVERTING }}
          >
            <UsualMark standing={readStanding(compared, CONVERTING)} />
          </Figure>
          <Figure
            id="total-rate"
            title="Conversion rate"
            hint="Share of all visitors who converted"
            value={roughShare(figure(totals, RATE))}
          >
            <UsualMark standing={readStanding(compared, RATE)} format={roughShare} />
          </Figure>
        </>
      )}
      {(revenue.size > 0 || isRevenuePartial) && (
        <Figure id="total-revenue" title="Revenue" value={formatMoney(revenue)}>
          {isRevenuePartial && "not known for all of this time"}
          {revenue.size === 1 && (
            <UsualMark
              standing={readStanding(inCurrency, REVENUE)}
              format={(amount) => formatAmount(amount, currency)}
            />
          )}
        </Figure>
      )}
    </dl>
  );
}

function GoalChart({ scope, goal, answers, navigate }: Numbers & { goal: Goal } & Pick<ViewProps, "navigate">) {
  const { series: answer, usualSteps } = answers;
  const { range } = scope;
  const steps = { range, step: STEP_SECONDS[range.granularity], nowSeconds: useNow() };
  const series = useMemo(
    () => answer && seriesOf(answer, { ...steps, column: CONVERSIONS, absent: 0 }),
    [answer, range, steps.nowSeconds],
  );
  return (
    <section class="panel goal-chart" aria-label="Conversions over time">
      <div class="panel-head">
        <h2>Conversions, {range.words}</h2>
        <Export
          name={`${goal.name} over time`}
          scope={scope}
          headings={{ [CONVERSIONS]: "Conversions" }}
          rows={() => (answer ? everyStep(answer, steps) : [])}
        />
      </div>
      <Gap answer={answer} />
      <TimeChart
        title={isAddedUp(range) ? "Conversions, added up" : "Conversions"}
        isAddedUp={isAddedUp(range)}
        measure={CONVERSIONS}
        series={series}
        range={range}
        usual={usualSteps}
        height={CHART_HEIGHT}
        navigate={navigate}
      />
    </section>
  );
}
