// Cards about a page's readers: if they went on, and if they converted.

import { figure } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import type { Answers } from "../../live";
import { Gap } from "../../parts/facts";
import { linkTo } from "../../parts/link";
import { ValueIcon } from "../../parts/lists/value-icon";
import type { ViewProps } from "../../parts/problems";
import { CONVERSIONS, goalName } from "../../queries/goals";
import { exact, fixedShare, wordsAfter } from "../../text/format";
import { measureFormat, measureTitle } from "../../text/measures";
import { valueName } from "../../text/names";
import { shareOfReaders } from "../links/queries";
import "./outcomes.css";

export const VISIT_RATES = ["bounce_rate", "exit_rate"];

/** Sentence above the links that the readers of a story followed. */
export function Onward({ answers }: { answers: Answers }) {
  const { onward, totals } = answers;
  const isKnown = ifComplete(onward) && figure(totals, "visitors");
  const share = isKnown ? (shareOfReaders(figure(onward, "visitors"), answers) ?? 0) : null;
  const rates = VISIT_RATES.filter((rate) => figure(totals, rate) !== null);
  return (
    <p class="outcome" data-testid="onward">
      {share !== null && (
        <>
          <b>{fixedShare(share, 0)}</b> went on to another story
        </>
      )}
      <small>
        {rates.map((rate) => `${measureTitle(rate)} ${measureFormat(rate)(figure(totals, rate))}`).join(" · ")}
      </small>
    </p>
  );
}

export function Won({
  answers: { goal, goalSources },
  schema,
  address,
  navigate,
}: { answers: Answers } & Pick<ViewProps, "schema" | "address" | "navigate">) {
  const name = goalName(goal);
  if (name === undefined) return null;
  const total = figure(ifComplete(goal), CONVERSIONS);
  return (
    <section class="panel" aria-label="Whom it won" data-testid="won">
      <div class="panel-head">
        <h2>Whom it won</h2>
      </div>
      <Gap answer={goal} />
      <p class="outcome">
        <b>{exact(total)}</b> {wordsAfter(exact(total), "conversions")}
        <small>
          <bdi>{name}</bdi> with this as the {schema.lacksStories ? "first page of the visit" : "last story"}
        </small>
      </p>
      <ul class="entries" aria-label="By source">
        {goalSources?.rows.map(([source, conversions]) => (
          <li key={source} class="entry">
            <span
              class="entry-bar"
              style={{ width: `${Math.min(100, (100 * Number(conversions)) / (total || 1))}%` }}
            />
            <ValueIcon dimension="visit_source" value={String(source)} />
            <bdi class="entry-name">{valueName("visit_source", String(source))}</bdi>
            <span>{exact(Number(conversions))}</span>
          </li>
        ))}
      </ul>
      <p class="panel-foot">
        <a
          class="small-button"
          {...linkTo(address, { view: "goals", where: { ...address.where, url: [address.url] }, panels: {} }, navigate)}
        >
          Conversion rate and revenue
        </a>
      </p>
    </section>
  );
}
