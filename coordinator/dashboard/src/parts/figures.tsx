// Row of the main numbers of a time range, each against the usual.
//
// Does not own: the queries (queries/index.ts), the verdicts (the coordinator).

import type { ComponentChildren } from "preact";
import { type Entry, entries, figure, number } from "../answers/answer";
import { ifComparable, ifComplete } from "../answers/completeness";
import type { Answer } from "../live";
import { lacksUsual, readStanding, usualProblem } from "../queries/usual";
import { isAdditive } from "../state/schema";
import { NONE, exact } from "../text/format";
import { countName, isPerCount, measureFormat, perCount, titleFor } from "../text/measures";
import { type Scope, countOf, figuresOf, hasActive, shownMeasure } from "../queries";
import { UsualMark } from "./usual/mark";
import { errorOf } from "./facts";
import { memo } from "./memo";
import { Trend } from "./trend";

interface Props extends Record<"active" | "totals" | "ended" | "usual", Answer | undefined> {
  scope: Scope;
}

export const Figures = memo((props: Props) => {
  const { active, totals, scope } = props;
  const count = countOf(scope);
  return (
    <dl class="panel figures" aria-label="Figures">
      {/* The totals decide how many figures share the row. */}
      {(totals ? figuresOf(scope) : [count]).map((measure) => {
        const value = read(entries(totals)[0], measure, count);
        // Without visits or reading times, their numbers would always be empty.
        if (measure !== scope.measure && !isCount(measure) && value === null) return null;
        const title = isPerCount(measure) ? `Time per ${countName(count)}` : titleFor(measure, scope.audience);
        return (
          <Figure
            key={measure}
            id={`total-${measure}`}
            title={title}
            value={totals ? measureFormat(measure)(value ?? (isCount(measure) ? 0 : null)) : NONE}
            error={errorOf(totals?.facts, measure)}
          >
            {ifComplete(totals) && <Comparison {...props} measure={measure} count={count} />}
          </Figure>
        );
      })}
      {totals && hasActive(scope) && (
        <Figure
          id="active"
          title="Reading now"
          value={active ? exact(figure(active, "active") ?? 0) : NONE}
          error={errorOf(active?.facts, "active")}
        >
          last five minutes
        </Figure>
      )}
    </dl>
  );
});

interface ComparisonProps extends Pick<Props, "ended" | "usual" | "scope"> {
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
  if (!ifComplete(ended)) return null;
  const earlier = figure(ended, `versus.${count}`);
  if (!earlier || !ifComparable(ended))
    return measure === count ? (
      <span>
        {earlier ? "hardly counted" : "nothing"} {scope.range.versusLabel}
      </span>
    ) : null;
  const [row] = entries(ended);
  return (
    <Trend
      now={read(row, measure, count)}
      then={read(row, measure, count, "versus.")}
      versusLabel={scope.range.versusLabel}
      measure={measure}
      isLong
    />
  );
}

function isCount(measure: string): boolean {
  return isAdditive(measure) && !isPerCount(measure);
}

function read(row: Entry | undefined, measure: string, count: string, side = ""): number | null {
  return perCount(measure, number(row?.[side + measure]), number(row?.[side + count]));
}

interface FigureProps {
  id: string;
  title: string;
  hint?: string;
  value: string;
  /** Description of the error of an estimate. */
  error?: string | undefined;
  children?: ComponentChildren;
}

export function Figure({ id, title, hint, value, error, children }: FigureProps) {
  return (
    <div class="figure">
      <dt title={hint}>{title}</dt>
      <dd class="figure-value" data-testid={id} title={error}>
        {error && <Estimated />}
        {value}
      </dd>
      <dd class="figure-more">{children}</dd>
    </div>
  );
}

/** Sign before an estimate. */
export function Estimated() {
  return (
    <small>
      <span aria-hidden="true">≈ </span>
      <span class="hidden">about </span>
    </small>
  );
}
