// Row of the main numbers of a time range, each against the usual.

import type { ComponentChildren } from "preact";
import { type Entry, entries, figure, number, sum } from "../answers/answer";
import { ifComparable, ifComplete } from "../answers/completeness";
import { CONVERSIONS, REVENUE, goalName } from "../queries/goals";
import type { Answer, Answers } from "../live";
import { lacksUsual, readStanding, usualProblem } from "../queries/usual";
import { hasSeveral } from "../state/groups";
import { IMPORTED_VIEWS, isAdditive, readingMeasure } from "../state/schema";
import { NONE, exact } from "../text/format";
import {
  DAILY_VISITORS,
  READING_HINT,
  READING_NOW,
  READING_TIME,
  isPerCount,
  measureFormat,
  perCount,
  titleFor,
} from "../text/measures";
import { type Scope, countOf, figuresOf, hasActive, shownMeasure } from "../queries";
import { UsualMark } from "./usual/mark";
import { Estimated, ReadersGap } from "./facts";
import { Trend } from "./trend";
import { formatMoney, mixesCurrencies, readMoney } from "../answers/money";

interface Props {
  answers: Answers;
  scope: Scope;
  /** Measures that the view shows elsewhere. */
  without?: string[];
}

export function Figures({ answers, scope, without = [] }: Props) {
  const { active, totals, ended, importedEnded, usual, goal, goalVersus, goalRevenue } = answers;
  const revenue = readMoney(entries(ifComplete(goalRevenue)), REVENUE);
  const reading = readingMeasure(scope.schema);
  const goalTitle = goalName(goal);
  const goals = hasSeveral(scope.site) ? "all goals of this name" : "the site’s first goal";
  const count = countOf(scope);
  const imported = sum(entries(answers["imported"]), IMPORTED_VIEWS);
  return (
    <dl class="panel figures" aria-label="Figures">
      {/* The totals decide how many figures share the row. */}
      {(totals ? figuresOf(scope) : [count]).map((measure) => {
        const value = read(entries(totals)[0], measure, count);
        // Without visits or reading times, their numbers would always be empty.
        if (measure !== scope.measure && ((!isCount(measure) && value === null) || without.includes(measure)))
          return null;
        const title = isPerCount(measure) ? READING_TIME : titleFor(measure, scope.audience);
        if (mixesCurrencies(entries(totals)[0], measure))
          return (
            <Figure key={measure} id={`total-${measure}`} title={title} value={NONE}>
              several currencies: filter by one
            </Figure>
          );
        // The usual has only own views, so this sum is compared with one earlier period.
        if (measure === count && (imported > 0 || importedEnded))
          return (
            <Figure key={measure} id={`total-${measure}`} title={title} value={exact((value ?? 0) + imported)}>
              {imported > 0 && <div>{exact(imported)} imported</div>}
              {ifComplete(totals) && (
                <EarlierComparison ended={importedEnded} scope={scope} measure={count} count={count} />
              )}
            </Figure>
          );
        return (
          <Figure
            key={measure}
            id={`total-${measure}`}
            title={title}
            value={totals ? measureFormat(measure)(value ?? (isCount(measure) ? 0 : null)) : NONE}
            estimate={{ answer: totals, measure }}
          >
            {totals?.facts?.dailyVisitors && scope.schema.measures.get(measure) === "unique" && (
              <div title={DAILY_VISITORS}>days added up</div>
            )}
            {ifComplete(totals) && (
              <Comparison ended={ended} usual={usual} scope={scope} measure={measure} count={count} />
            )}
          </Figure>
        );
      })}
      {totals && goalTitle && (
        <Figure
          id="total-conversions"
          title={goalTitle}
          hint={`Conversions of ${goals}`}
          value={exact(figure(ifComplete(goal), CONVERSIONS))}
        >
          {scope.range.beside ? (
            <Comparison ended={goalVersus} usual={undefined} scope={scope} measure={CONVERSIONS} count={CONVERSIONS} />
          ) : (
            <UsualMark standing={readStanding(entries(goalVersus)[0], CONVERSIONS)} />
          )}
        </Figure>
      )}
      {totals && goalTitle && revenue.size > 0 && (
        <Figure
          id="total-revenue"
          title="Revenue"
          hint={`Revenue of ${goals}, less refunds`}
          value={formatMoney(revenue)}
        />
      )}
      {totals && hasActive(scope) && (
        <Figure
          id="active"
          title={READING_NOW}
          hint={READING_HINT}
          value={active ? exact(figure(active, reading) ?? 0) : NONE}
          estimate={{ answer: active, measure: reading }}
        >
          <ReadersGap answer={active} />
        </Figure>
      )}
    </dl>
  );
}

interface ComparisonProps extends Record<"ended" | "usual", Answer | undefined> {
  scope: Scope;
  measure: string;
  /** Measure of the first figure. Only that one says why a comparison is missing. */
  count: string;
}

/** Compares with the usual. A range that has none is compared with an earlier period, without a verdict. */
export function Comparison({ ended, usual, scope, measure, count }: ComparisonProps) {
  if (!lacksUsual(scope.range, usual, count)) {
    const problem = usualProblem(usual);
    if (problem !== undefined) return measure === count ? <span title={problem}>usual not known</span> : null;
    return (
      <UsualMark
        standing={readStanding(entries(usual)[0], shownMeasure(measure, scope))}
        format={measureFormat(measure)}
      />
    );
  }
  return <EarlierComparison ended={ended} scope={scope} measure={measure} count={count} />;
}

function EarlierComparison({ ended, scope, measure, count }: Omit<ComparisonProps, "usual">) {
  if (!ifComplete(ended)?.columns.includes(`versus.${count}`)) return null;
  const earlier = figure(ended, `versus.${count}`);
  if (!earlier || !ifComparable(ended))
    return measure === count ? (
      <span>
        {earlier ? "hardly counted" : "nothing"} {scope.range.versusLabel}
      </span>
    ) : null;
  const [row] = entries(ended);
  const then = read(row, measure, count, "versus.");
  const { versusLabel, beside } = scope.range;
  return (
    <>
      <Trend now={read(row, measure, count)} then={then} versusLabel={versusLabel} measure={measure} isLong={!beside} />
      {beside && then !== null && ` from ${measureFormat(measure)(then)}`}
    </>
  );
}

function isCount(measure: string): boolean {
  return isAdditive(measure) && !isPerCount(measure);
}

function read(row: Entry | undefined, measure: string, count: string, side = ""): number | null {
  return perCount(measure, number(row?.[side + measure]), number(row?.[side + count]));
}

interface FigureProps {
  id?: string;
  title: string;
  hint?: string;
  value: string;
  /** Source of a number that may be an estimate. */
  estimate?: { answer: Answer | undefined; measure: string };
  children?: ComponentChildren;
}

export function Figure({ id, title, hint, value, estimate, children }: FigureProps) {
  return (
    <div class="figure">
      <dt title={hint}>{title}</dt>
      <dd class="figure-value" data-testid={id}>
        {estimate && <Estimated {...estimate} />}
        {value}
      </dd>
      <dd class="figure-more">{children}</dd>
    </div>
  );
}
