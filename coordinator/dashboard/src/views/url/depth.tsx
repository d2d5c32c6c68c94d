// Card with the part of a text in which its readers stop.
//
// The tracker names each quarter mark once, when a view passes it: "0-25", and later "50-50". The views that passed one
// mark and not the next have stopped between them.

import { entries, sum, text } from "../../answers/answer";
import type { Answer, Queries } from "../../live";
import { IS_SHARED_PAGE } from "../../live/token";
import { Gap } from "../../parts/facts";
import { EVENTS, type Scope, countQuery } from "../../queries";
import { counted, fixedShare } from "../../text/format";

const MARKS = "depth_marks";
const QUARTER = 25;
const PLACES = ["First quarter", "Second quarter", "Third quarter", "Last quarter", "Read to the end"];
const TITLE = "Where readers stop";

export function depthQueries(scope: Scope): Queries {
  if (IS_SHARED_PAGE || scope.audience === "bots" || !scope.schema.dimensions.includes(MARKS)) return {};
  return { depth: { ...countQuery(scope), groupBy: [MARKS], measures: [EVENTS], isOptional: true } };
}

/** Returns the views that passed each mark. Those that began before the range must not make the numbers rise. */
function passedViews(answer: Answer | undefined): number[] {
  const passed = PLACES.map((_, at) => {
    const rows = entries(answer).filter((row) => {
      const [first, last] = text(row, MARKS).split("-");
      return Number(first) <= at * QUARTER && at * QUARTER <= Number(last);
    });
    return sum(rows, EVENTS);
  });
  return passed.map((_, at) => Math.min(...passed.slice(0, at + 1)));
}

export function Depth({ answer }: { answer: Answer | undefined }) {
  const passed = passedViews(answer);
  const [measured] = passed;
  if (!measured) return null;
  const shares = passed.map((views, at) => (views - (passed[at + 1] ?? 0)) / measured);
  const most = Math.max(...shares);
  const place = PLACES[shares.indexOf(most)];
  return (
    <section class="panel" aria-label={TITLE} data-testid="depth">
      <div class="panel-head">
        <h2>{TITLE}</h2>
      </div>
      <Gap answer={answer} />
      <p class="outcome">
        <b>{fixedShare(most, 0)}</b> {place !== PLACES.at(-1) && "stop in the "}
        {place?.toLowerCase()}
        <small>Of {counted(measured, "measured views")}</small>
      </p>
      <ol class="entries">
        {shares.map((share, at) => (
          <li key={at} class="entry">
            <span class="entry-bar" style={{ width: `${(100 * share) / most}%` }} />
            <span class="depth-text" style={{ "--depth": `${(100 * (at + 1)) / PLACES.length}%` }} />
            <span class="entry-name">{PLACES[at]}</span>
            <span>{fixedShare(share, 0)}</span>
          </li>
        ))}
      </ol>
    </section>
  );
}
