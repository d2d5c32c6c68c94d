// Completeness, freshness and precision of answers, as the page shows them.

import { own } from "../data/own";
import type { Answer, Answers } from "../live";
import { UNLISTED, VISIT_PAGES } from "../queries/panels";
import { useSharedLink } from "../state/shared-link";
import { zoneTitle } from "../state/zone";
import { completenessOf } from "../answers/completeness";
import { DAILY_VISITORS } from "../text/measures";
import { dimensionTitle } from "../text/names";
import { counted, duration, share } from "../text/format";
import { appliedCorrections } from "../text/corrections";
import { figure } from "../answers/answer";

type Facts = NonNullable<Answer["facts"]>;

const FEW_CORRECTIONS = 2;
/** Up to 2,048 visitors are counted exactly. The estimate of a few more can be a little lower than that. */
const EXACT_VISITORS = 2_000;

/** Banner for incomplete answers. */
export function PartialBanner({ answers }: { answers: Answers }) {
  const { isComplete, text, reasons, isTemporary } = completenessOf(answers);
  return (
    <div role="status" aria-live="polite">
      {!isComplete && (
        <div class="band" data-kind="partial" data-testid="partial">
          <b>{text}.</b>
          {isTemporary && <span>The numbers become complete by themselves once all servers answer.</span>}
          <Technical lines={reasons} />
        </div>
      )}
    </div>
  );
}

/** Lines with the names of servers and settings, which editors need not read. */
function Technical({ lines }: { lines: string[] }) {
  if (useSharedLink() || lines.length === 0) return null;
  return (
    <details class="technical">
      <summary>For your administrator</summary>
      {lines.map((line) => (
        <p key={line}>{line}</p>
      ))}
    </details>
  );
}

function technicalFacts({ region, insteadOf, freshnessMs, late, ignored }: Facts): string[] {
  const lines: string[] = [];
  if (insteadOf !== "") lines.push(`From region ${region} instead of ${insteadOf}.`);
  if (freshnessMs !== undefined) lines.push(`Latest event ${duration(Number(freshnessMs))} before this answer.`);
  if (Number(late) > 0) lines.push(`${counted(Number(late), "events")} counted after a late arrival.`);
  if (ignored.length > 0)
    lines.push(
      `Your pages send ${ignored.join(", ")}, which the schema lacks. Such a dimension counts all the same. To keep a value beyond the raw events, add it to the setting add_measures.`,
    );
  return lines;
}

export function Pending() {
  return (
    <p class="pending" data-testid="pending">
      Waiting for the numbers …
    </p>
  );
}

/**
 * Line in a panel whose own answer is missing or incomplete. The banner has the reasons, but may be scrolled out of
 * sight.
 */
export function Gap({ answer }: { answer: Answer | undefined }) {
  if (!answer) return <Pending />;
  const { isComplete, text } = completenessOf({ answer });
  return isComplete ? null : (
    <p class="gap" data-testid="gap">
      {text}.
    </p>
  );
}

interface FactsProps {
  /** Facts of the totals. */
  facts: Facts | undefined;
  /** All answers of the view. */
  answers: Answers;
}

/** Line with the facts of a view: the completeness of all answers, and the events of the totals. */
export function AnswerFacts({ facts, answers }: FactsProps) {
  if (!facts) return null;
  const { isComplete, text } = completenessOf(answers);
  const capped = facts.capped
    .filter((dimension) => ![...UNLISTED, ...VISIT_PAGES].includes(dimension))
    .map((dimension) => dimensionTitle(dimension, true).toLowerCase());
  return (
    <div class="facts" data-testid="facts">
      {!(isComplete && appliedCorrections(answers).length > 0) && <span>{text}</span>}
      {Number(facts.rejected) > 0 && <span>{counted(Number(facts.rejected), "events")} rejected, and not counted</span>}
      {Object.values(answers).some((answer) => answer?.facts?.dailyVisitors) && <span>{DAILY_VISITORS}</span>}
      <span title="Set by the time zone of the site">Days and times are in {zoneTitle()}</span>
      {facts.otherDays.map(({ timezone, until }) => (
        <span key={timezone} title="These days were stored before the site had its present time zone">
          Days until {until.slice(0, 10)} are those of {timezone}
        </span>
      ))}
      {capped.length > 0 && <span>Too many {capped.join(" and ")} to list: the rest is under “All others”</span>}
      <Corrected answers={answers} />
      <Technical lines={technicalFacts(facts)} />
    </div>
  );
}

/** Corrections of a view's answers. A long list is folded. */
export function Corrected({ answers }: { answers: Answers }) {
  const corrections = appliedCorrections(answers);
  if (corrections.length === 0) return null;
  if (corrections.length <= FEW_CORRECTIONS)
    return (
      <span class="corrected" data-testid="corrected">
        {corrections.join(" · ")}
      </span>
    );
  return (
    <details class="technical" data-testid="corrected">
      <summary>{corrections.length} corrections apply</summary>
      {corrections.map((line) => (
        <p key={line}>{line}</p>
      ))}
    </details>
  );
}

/** Describes the error of an estimated measure. Returns undefined for an exact one. */
export function errorOf(facts: Facts | undefined, measure: string): string | undefined {
  const error = own(facts?.errors, measure) ?? own(facts?.errors, measure.split(".")[0] ?? "");
  return error !== undefined && error > 0 ? `An estimate, typically within ${share(error)}` : undefined;
}

interface EstimatedProps {
  answer: Answer | undefined;
  measure: string;
  /** Number of one row. The error of an answer is that of its worst row. */
  value?: number | null;
}

/** Sign before a number, if it is an estimate. */
export function Estimated({ answer, measure, value = figure(answer, measure) }: EstimatedProps) {
  const error = errorOf(answer?.facts, measure);
  if (error === undefined || (measure.endsWith("visitors") && (value ?? 0) < EXACT_VISITORS)) return null;
  return (
    <small class="muted" title={error}>
      <span aria-hidden="true">≈ </span>
      <span class="hidden">about </span>
    </small>
  );
}

/** Words beside the readers of this moment, if some of them are not known. */
export function ReadersGap({ answer }: { answer: Answer | undefined }) {
  const { isComplete, text } = completenessOf({ answer });
  return isComplete ? null : (
    <span class="gap" title={text} data-testid="readers-gap">
      may be too low
    </span>
  );
}
