// Row of the main numbers of a time range, each against the usual.
//
// Does not own: the queries (queries/index.ts), the verdicts (queries/usual/period.ts).

import type { ComponentChildren } from "preact";
import { type Entry, entries, figure, number } from "../answers/answer";
import { ifComplete } from "../answers/completeness";
import type { Answer } from "../live";
import { isAdditive } from "../state/schema";
import { NONE, exact } from "../text/format";
import { countName, isPerCount, measureFormat, perCount, titleFor } from "../text/measures";
import { type Scope, countOf, figuresOf, hasActive } from "../queries";
import type { Usual } from "../queries/usual/hooks";
import { UsualMark } from "./usual/mark";
import { countStanding, valueStanding } from "../queries/usual/period";
import { errorOf } from "./facts";
import { memo } from "./memo";
import { Trend } from "./trend";

const LOWER_IS_BETTER = /^(bounce_rate|exit_rate|load_ms)\b/;

interface Props extends Record<"active" | "totals" | "ended", Answer | undefined> {
  usual: Usual;
  scope: Scope;
}

export const Figures = memo((props: Props) => {
  const { active, totals, scope } = props;
  const count = countOf(scope);
  return (
    <dl class="panel figures" aria-label="Figures">
      {figuresOf(scope).map((measure) => {
        const value = read(entries(totals)[0], measure, count);
        // Without visits or reading times, their numbers would always be empty.
        if (measure !== scope.measure && !isCount(measure) && totals && value === null) return null;
        const title = isPerCount(measure) ? `Time per ${countName(count)}` : titleFor(measure, scope.audience);
        return (
          <Figure
            key={measure}
            id={`total-${measure}`}
            title={title}
            value={totals ? measureFormat(measure)(value ?? (isCount(measure) ? 0 : null)) : NONE}
            error={errorOf(totals?.facts, measure)}
          >
            <Comparison {...props} measure={measure} />
          </Figure>
        );
      })}
      {hasActive(scope) && (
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

/** Compares with the usual. A range that has none is compared with an earlier period, without a verdict. */
function Comparison({ totals, ended, usual: { value: period, problem }, scope, measure }: Props & { measure: string }) {
  const count = countOf(scope);
  if (!ifComplete(totals)) return null;
  if (problem !== undefined) return measure === count ? <span title={problem}>usual not known</span> : null;
  if (period) {
    const standing = isCount(measure)
      ? countStanding(period, measure)
      : valueStanding(period, (row) => read(row, measure, count));
    return (
      <UsualMark standing={standing} format={measureFormat(measure)} isLowerBetter={LOWER_IS_BETTER.test(measure)} />
    );
  }
  // Without earlier events, only the count says so.
  if (period === undefined || !ifComplete(ended) || (measure !== count && !figure(ended, `versus.${count}`)))
    return null;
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
