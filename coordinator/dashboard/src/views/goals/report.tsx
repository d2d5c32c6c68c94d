// Live numbers of one goal: its figures against the usual, its cards and its chart.
//
// Owns: the open queries, and the layout. Does not own: their content (goal.ts), the cards (cards.tsx).

import { useEffect, useMemo, useState } from "preact/hooks";
import { type Entry, entries, figure, number, text } from "../../answers/answer";
import { completenessOf, ifComplete } from "../../answers/completeness";
import { currentAnswers, useConsistentAnswers } from "../../answers/last-answers";
import { everyStep, seriesOf } from "../../answers/series";
import { Export } from "../../export/export";
import { type LiveState, useLive } from "../../live";
import { AnswerFacts, Gap, errorOf } from "../../parts/facts";
import { Figure } from "../../parts/figures";
import { Problems, type ViewProps, useConnectionReport } from "../../parts/problems";
import { TimeChart } from "../../parts/charts/time-chart";
import { Trend } from "../../parts/trend";
import { useNow } from "../../state/hooks";
import { STEP_SECONDS, during } from "../../state/ranges";
import { NONE, exact } from "../../text/format";
import { OTHER, dimensionTitle } from "../../text/names";
import { useScope } from "../../queries/scope";
import { type Usual, useUsualPeriod } from "../../queries/usual/hooks";
import { UsualMark } from "../../parts/usual/mark";
import { countStanding, valueStanding } from "../../queries/usual/period";
import { matchingStories } from "./bylines";
import { DesksCard, StoriesCard, VisitsCard, chosenDesk, chosenDimensions } from "./cards";
import {
  type Goal,
  type Question,
  candidatesQuery,
  deskQuery,
  goalQueries,
  goalTerms,
  splitFilters,
  usualSubject,
} from "./goal";
import { formatAmount, formatMoney } from "./money";
import { conversionRate, totalRevenue } from "./rows";
import { formatRate } from "./table";
import { useBylines } from "./use-bylines";

const CHART_HEIGHT = 200;

interface Numbers {
  question: Question;
  answers: LiveState["answers"];
  usual: Usual;
}

export function GoalReport({ goal, address, schema, navigate, onConnection }: ViewProps & { goal: Goal }) {
  const scope = useScope({ ...address, audience: "people", measure: "" }, schema);
  const base = useMemo(
    () => ({ scope, goal, terms: goalTerms(goal, schema), ...chosenDimensions(scope) }),
    [scope, goal.id, goal.name],
  );
  const candidates = useMemo(() => candidatesQuery(base), [base]);
  const [credited, setCredited] = useState<{ base: typeof base; urls: string[] }>();
  const bylines = useBylines(scope, credited?.urls ?? []);
  const { story, ignored } = splitFilters(scope.where);
  const byStory = base.credit !== undefined && Object.keys(story).length > 0;
  // A filter by author needs the authors of all credited pages first. Until then its numbers would be too low.
  const [selected, setSelected] = useState<{ base: typeof base; stories: string[] }>();
  useEffect(() => {
    const known = bylines.value;
    if (byStory && known && credited?.base === base && credited.urls.every((url) => known.has(url)))
      setSelected({ base, stories: matchingStories(known, story) });
  }, [credited, bylines.value]);
  const stories = selected?.base === base ? selected.stories : undefined;
  const desk = chosenDesk(scope, bylines.value, stories);
  const asked = useMemo<Question>(() => ({ ...base, stories, desk }), [base, JSON.stringify(stories), desk]);
  const ofDesks = useMemo(() => deskQuery(asked), [asked]);
  const queries = useMemo(() => goalQueries(asked), [asked]);
  // Each query reads all events of the range, and many goals have no revenue.
  const [hasRevenue, setHasRevenue] = useState(false);
  const required = Object.fromEntries(
    Object.entries(queries).filter(([name]) => name === "totals.revenue" || !name.endsWith(".revenue")),
  );
  const live = useLive(
    byStory && !stories ? candidates : { ...candidates, ...(hasRevenue ? queries : required), ...ofDesks },
    address.every || undefined,
  );
  useConnectionReport(live.connection, onConnection);
  const listed = live.answers["candidates"];
  useEffect(() => {
    const urls = entries(listed).map((row) => text(row, base.credit ?? ""));
    if (listed) setCredited({ base, urls: urls.filter((url) => url !== "" && url !== OTHER) });
  }, [listed, base]);
  const {
    answers,
    settings: question,
    isOld,
  } = useConsistentAnswers(live, Object.keys(required), asked, `${address.site} ${goal.id}`);
  const [currency, another] = totalRevenue(answers, question.terms).keys();
  useEffect(() => setHasRevenue(currency !== undefined), [currency]);
  // The stories of an author differ from week to week, so a selection of them has no usual.
  const usual = useUsualPeriod(
    answers["totals"] && !question.stories
      ? usualSubject(question, another === undefined ? currency : undefined)
      : undefined,
  );
  // Revenue, the earlier period and the visitors of authors may reach back less far than the conversions. They are left
  // out then.
  const current = Object.fromEntries(
    Object.entries(currentAnswers(live, answers)).filter(
      ([name, answer]) => !/revenue$|^ended$|^desks/.test(name) || completenessOf({ answer }).isTemporary,
    ),
  );
  const unused = base.credit ? ignored : [...ignored, ...Object.keys(story)];
  const cards = { question, answers, bylines, address, navigate };
  return (
    <div class={isOld ? "view is-old" : "view"}>
      <Problems known={live} answers={current} />
      {unused.length > 0 && (
        <p class="gap">
          Goals ignore the filter by {unused.map((name) => dimensionTitle(name).toLowerCase()).join(" and ")}.
        </p>
      )}
      {byStory && listed?.facts?.truncated && (
        <p class="gap">
          This filter covers only the {exact(listed.rows.length)} pages with the most conversions. Choose a shorter time
          range.
        </p>
      )}
      {byStory && [...(bylines.value?.values() ?? [])].includes(undefined) && (
        <p class="gap">This filter leaves out pages whose views are not stored.</p>
      )}
      <GoalFigures question={question} answers={answers} usual={usual} />
      {ifComplete(answers["totals"]) && !figure(answers["totals"], question.terms.conversions) ? (
        <p class="panel muted" data-testid="no-conversions">
          No conversions {during(question.scope.range)}.
        </p>
      ) : (
        <div class="goal-cards">
          <StoriesCard {...cards} />
          <VisitsCard card="origin" {...cards} />
          <GoalChart question={question} answers={answers} usual={usual} navigate={navigate} />
          <DesksCard {...cards} />
          <VisitsCard card="who" {...cards} />
        </div>
      )}
      <AnswerFacts facts={answers["totals"]?.facts} answers={current} />
    </div>
  );
}

function GoalFigures({ question: { terms, scope }, answers, usual }: Numbers) {
  const { totals } = answers;
  const ended = usual.value === null ? ifComplete(answers["ended"]) : undefined;
  const period = ifComplete(totals) && usual.problem === undefined ? usual.value : undefined;
  const row = { ...entries(totals)[0], ...entries(ifComplete(answers["totals.reach"]))[0] };
  const conversions = number(row[terms.conversions]) ?? 0;
  const converting = number(row[terms.converting]) ?? 0;
  const rate = (row: Entry) =>
    conversionRate(number(row[terms.conversions]) ?? 0, number(row[terms.converting]), number(row["visitors"]));
  const revenue = totalRevenue(answers, terms);
  const [currency = ""] = revenue.keys();
  const isRevenuePartial = answers["totals.revenue"]?.facts?.complete === false;
  return (
    <dl class="panel figures" aria-label="Figures">
      <Figure id="total-conversions" title="Conversions" value={totals ? exact(conversions) : NONE}>
        {period && <UsualMark standing={countStanding(period, terms.conversions)} />}
        {usual.problem !== undefined && <span title={usual.problem}>usual not known</span>}
        {ended && (
          <Trend
            now={figure(ended, terms.conversions)}
            then={figure(ended, `versus.${terms.conversions}`)}
            versusLabel={scope.range.versusLabel}
            measure="conversions"
            isLong
          />
        )}
      </Figure>
      <Figure
        id="total-converting"
        title="Converting visitors"
        value={totals && (converting > 0 || conversions === 0) ? exact(converting) : NONE}
        error={errorOf(totals?.facts, terms.converting)}
      >
        {period && <UsualMark standing={countStanding(period, terms.converting)} />}
      </Figure>
      <Figure
        id="total-rate"
        title="Conversion rate"
        hint="Share of all visitors who converted"
        value={totals ? formatRate(rate(row)) : NONE}
      >
        {period && <UsualMark standing={valueStanding(period, rate)} format={formatRate} />}
      </Figure>
      {(revenue.size > 0 || isRevenuePartial) && (
        <Figure id="total-revenue" title="Revenue" value={formatMoney(revenue)}>
          {isRevenuePartial
            ? "not known for all of this time"
            : period && (
                <UsualMark
                  standing={valueStanding(period, (row) => number(row[terms.revenue]))}
                  format={(amount) => formatAmount(amount, currency)}
                />
              )}
        </Figure>
      )}
    </dl>
  );
}

function GoalChart({
  question: { scope, goal, terms },
  answers: { series: answer },
  usual,
  navigate,
}: Numbers & Pick<ViewProps, "navigate">) {
  const { range } = scope;
  const isAddedUp = range.granularity !== "1d";
  const steps = { range, step: STEP_SECONDS[range.granularity], nowSeconds: useNow() };
  const series = useMemo(
    () => answer && seriesOf(answer, { ...steps, column: terms.conversions, absent: 0 }),
    [answer, range, steps.nowSeconds],
  );
  return (
    <section class="panel goal-chart" aria-label="Conversions over time">
      <div class="panel-head">
        <h2>Conversions, {range.words}</h2>
        <Export
          name={`${goal.name} over time`}
          scope={scope}
          headings={{ [terms.conversions]: "Conversions" }}
          rows={() => (answer ? everyStep(answer, steps) : [])}
        />
      </div>
      <Gap answer={answer} />
      <TimeChart
        title={isAddedUp ? "Conversions, added up" : "Conversions"}
        isAddedUp={isAddedUp}
        measure="conversions"
        series={series}
        range={range}
        usual={usual}
        height={CHART_HEIGHT}
        navigate={navigate}
      />
    </section>
  );
}
