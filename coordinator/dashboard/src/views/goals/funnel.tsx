// Card with the visitors who took the steps of a goal in order, and the step after which most of them are lost.

import { type Entry, entries, number, text } from "../../answers/answer";
import { completenessOf, ifComplete } from "../../answers/completeness";
import { Export } from "../../export/export";
import type { Answer } from "../../live";
import { Gap } from "../../parts/facts";
import type { Scope } from "../../queries";
import { during } from "../../state/ranges";
import { counted, exact, roughShare, sentence } from "../../text/format";
import { readableUrl } from "../../text/names";
import { type Goal, STEP, targetText } from "./goal";

interface Step {
  name: string;
  visitors: number | null;
  /** Visitors who did not take the next step, and their share. */
  lost: number | null;
  lossRate: number | null;
}

function readStep(name: string, row: Entry = {}): Step {
  return {
    name,
    visitors: number(row["visitors"]),
    lost: number(row["lost_visitors"]),
    lossRate: number(row["loss_rate"]),
  };
}

/** Without numbers the steps are those of the goal, so the card has its size from the start. */
function readSteps(goal: Goal, rows: Entry[]): Step[] {
  const names =
    rows.length > 0
      ? rows.slice(0, -1).map((row) => text(row, STEP).replace(/^\/.*/, readableUrl))
      : (goal.steps ?? []).map(targetText);
  return [...names, goal.name].map((name, at) => readStep(name, rows[at]));
}

export function Funnel({ goal, answer, scope }: { goal: Goal; answer: Answer | undefined; scope: Scope }) {
  const steps = readSteps(goal, entries(answer));
  const entered = steps[0]?.visitors ?? 0;
  const mostLost = Math.max(1, ...steps.map(({ lost }) => lost ?? 0));
  // Missing events would look like visitors who left.
  const worst = ifComplete(answer) && steps.find(({ lost }) => lost === mostLost);
  const notes = [...(answer?.facts?.hints ?? []), ...completenessOf({ answer }).reasons];
  return (
    <section class="panel funnel" aria-label="Steps to the goal" data-testid="funnel">
      <div class="panel-head">
        <h2>Steps to the goal</h2>
        {entered > 0 && (
          <Export
            name={`${goal.name} by step`}
            scope={scope}
            headings={{ [STEP]: "Step" }}
            rows={() => entries(answer)}
          />
        )}
      </div>
      <div data-testid="funnel-words">
        <Gap answer={answer} />
        {worst && (
          <>
            <p class="funnel-verdict">
              Most are lost after <bdi>{worst.name}</bdi>
            </p>
            <p>
              {exact(worst.lost)} of {counted(worst.visitors ?? 0, "visitors")} did not go on to{" "}
              <bdi>{steps[steps.indexOf(worst) + 1]?.name}</bdi>. {roughShare((steps.at(-1)?.visitors ?? 0) / entered)}{" "}
              took all steps.
            </p>
          </>
        )}
        {ifComplete(answer) && !worst && steps.at(-1)?.visitors === entered && (
          <p class="muted">
            {entered > 0 ? "Every visitor took all steps." : `No visitor took the first step ${during(scope.range)}.`}
          </p>
        )}
      </div>
      <ol>
        {steps.map((step, at) => (
          <li key={at} data-testid="funnel-step" data-worst={step === worst}>
            <bdi class="entry-name" title={step.name}>
              {step.name}
            </bdi>
            <span class="funnel-bar">
              <span style={{ flexGrow: ((step.visitors ?? 0) - (step.lost ?? 0)) / (entered || 1) }} />
              <span style={{ flexGrow: (step.lost ?? 0) / (entered || 1) }} />
            </span>
            <b>
              {exact(step.visitors)}
              <span class="hidden"> visitors </span>
            </b>
            <span class="funnel-loss">{step.lossRate !== null && `${roughShare(step.lossRate)} leave`}</span>
          </li>
        ))}
      </ol>
      <p class="facts">Visitors who took the steps in this order on one day. {notes.map(sentence).join(" ")}</p>
    </section>
  );
}
