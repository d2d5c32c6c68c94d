// Card of a story's headline test, and the form that starts one.

import { entries, number } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import type { Answer, Answers, Queries } from "../../live";
import { ChangeForm, fieldText } from "../../parts/changes/form";
import { Opener } from "../../parts/changes/opener";
import { Gap } from "../../parts/facts";
import { Field } from "../../parts/field";
import { filtersOf } from "../../queries";
import { CONVERSIONS, goalName } from "../../queries/goals";
import { type HeadlineTest, endTest, startTest } from "../../state/headline-tests";
import { HEADLINE_KINDS, VISIT_HEADLINE } from "../../state/schema";
import { useIsEditor } from "../../state/settings";
import { dateAndTime, exact } from "../../text/format";
import "./headline-test.css";

/** Letters of the headlines. The first one is the story's own. */
const LETTERS = [..."ABCDE"];
const MAX_CHARACTERS = 200;
/** Time after the end of a test in which its readers may still read, and convert. */
const LATE_MS = 2 * 3_600_000;
const COUNTS = HEADLINE_KINDS.map((kind) => `count(${kind})`);
const COUNT_HEADS = [
  ["Seen", "Visits that had this headline on the screen"],
  ["Clicks", "Visits that clicked it"],
  ["Read", "Clicks that led to at least 15 seconds of reading"],
];

const shownTime = (time: string) => dateAndTime(Date.parse(time) / 1_000);

/** Returns the queries for the counts of a test. They cover its whole time and all readers. */
export function testQueries(site: string, test: HeadlineTest | undefined): Queries {
  if (!test) return {};
  // An end that is ahead of the clock keeps the range valid at any time, and the same.
  const end = test.ended ? Date.parse(test.ended) + LATE_MS : Date.parse(test.started) + 24 * LATE_MS;
  const ofTest = { dimension: VISIT_HEADLINE, prefix: `${test.number}.` };
  const range = { from: test.started, to: new Date(end).toISOString() };
  const query = { site, ...range, groupBy: [VISIT_HEADLINE], isLate: true, isOptional: true };
  return {
    headlineCounts: { ...query, measures: COUNTS, filters: [ofTest] },
    headlineGoal: { ...query, measures: [CONVERSIONS], filters: [...filtersOf({ "goal.position": ["1"] }), ofTest] },
  };
}

/** Returns a number of the headline with a label; null while it is unknown. */
function countOf(answer: Answer | undefined, label: string, measure: string): number | null {
  const row = entries(answer).find((each) => each[VISIT_HEADLINE] === label);
  return ifComplete(answer) ? (number(row?.[measure]) ?? 0) : null;
}

function describe({ outcome, winner = 0, shownUntil, started, ended = started }: HeadlineTest): string {
  if (outcome === "running") return `Running since ${shownTime(started)}. Better headlines get more readers.`;
  const result = {
    winner: `${LETTERS[winner]} has won`,
    noDifference: "No difference: no headline beat all others",
    stopped: "Ended early",
  }[outcome];
  const links = shownUntil
    ? `Links show it until ${shownTime(shownUntil)}. To keep it, change the headline of the story.`
    : "Links have their own headline.";
  return `${result} (${shownTime(ended)}). ${links}`;
}

export function HeadlineCard({ site, test, answers }: { site: string; test: HeadlineTest; answers: Answers }) {
  const { headlineCounts: counts, headlineGoal: conversions } = answers;
  const goal = goalName(conversions);
  const isEditor = useIsEditor(site);
  const isRunning = test.outcome === "running";
  const action = isRunning ? "End test" : "Show the own headline";
  return (
    <section class="panel headline-test" aria-label="Headline test" data-testid="headline-test">
      <div class="panel-head">
        <h2>Headline test</h2>
        {isEditor && (isRunning || test.shownUntil) && (
          <Opener label={action} class="small-button">
            {(close) => (
              <ChangeForm action={action} onSubmit={() => endTest(site, test)} onClose={close}>
                <p>Links to this story get their own headline back. The numbers stay.</p>
              </ChangeForm>
            )}
          </Opener>
        )}
      </div>
      <p class="outcome" role="status">
        {describe(test)}
      </p>
      <Gap answer={counts} />
      <div class="table-scroll">
        <table class="data">
          <thead>
            <tr>
              <th scope="col" class="name">
                Headline
              </th>
              {COUNT_HEADS.map(([title, hint]) => (
                <th key={title} scope="col" title={hint}>
                  {title}
                </th>
              ))}
              {goal && (
                <th scope="col" title="Conversions after this headline">
                  <bdi>{goal}</bdi>
                </th>
              )}
              <th scope="col" title="Chance that it gets the most clicks that lead to reading">
                Chance to be best
              </th>
              {isRunning && (
                <th scope="col" title="Share of the new readers who get it now">
                  Shown to
                </th>
              )}
            </tr>
          </thead>
          <tbody>
            {test.headlines.map(({ text, label, chance, share }, at) => (
              <tr key={label} data-testid="tested-headline" data-winner={at === test.winner}>
                <th scope="row" class="name">
                  <b>{LETTERS[at]}</b> <bdi>{text}</bdi> {at === 0 && <span class="muted">own headline</span>}
                </th>
                {COUNTS.map((measure) => (
                  <td key={measure}>{exact(countOf(counts, label, measure))}</td>
                ))}
                {goal && <td>{exact(countOf(conversions, label, CONVERSIONS))}</td>}
                <td class="number">{chance}%</td>
                {isRunning && <td>{share}%</td>}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {isRunning && ifComplete(counts)?.rows.length === 0 && (
        <p class="nothing">
          No reader has seen these headlines yet. Your pages need a script for that, which must load before the link is
          on the screen: see “Test headlines” in the manual.
        </p>
      )}
    </section>
  );
}

export function StartTest({ site, url, title }: { site: string; url: string; title: string }) {
  if (!useIsEditor(site)) return null;
  const letters = LETTERS.slice(1);

  function start(fields: FormData) {
    const headlines = letters.map((_, at) => fieldText(fields, `headlines[${at}]`)).filter(Boolean);
    return startTest(site, { url, title, headlines });
  }

  return (
    <Opener label="Test headlines" class="small-button">
      {(close) => (
        <ChangeForm action="Start test" onSubmit={start} onClose={close}>
          <p>
            Headline A is the story’s own
            {title && (
              <>
                : <bdi>{title}</bdi>
              </>
            )}
          </p>
          {letters.map((letter, at) => (
            <Field
              key={letter}
              label={`Headline ${letter}`}
              name={`headlines[${at}]`}
              required={at === 0}
              maxLength={MAX_CHARACTERS}
              spellcheck
              dir="auto"
            />
          ))}
          <p class="muted">
            Links to the story show one of them. The headline whose clicks lead to the most reading wins. The story’s
            own page does not change.
          </p>
        </ChangeForm>
      )}
    </Opener>
  );
}
