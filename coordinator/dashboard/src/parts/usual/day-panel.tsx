// Panel that says in a sentence and a chart if a day has more views than the same weekdays before it.
//
// Owns: its queries, and the words.

import { useMemo } from "preact/hooks";
import { entries, number, seconds } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import type { Answer, Queries } from "../../live";
import { type Scope, countOf, countQuery } from "../../queries";
import { PANEL_MS, readStanding, usualProblem, versusUsual } from "../../queries/usual";
import type { Elapsed } from "../charts/chart";
import { counted } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { useNow, useToday } from "../../state/hooks";
import { STEP_SECONDS } from "../../state/ranges";
import { dateAfter, inputOf, siteFormat, startOfDay } from "../../state/zone";
import { memo } from "../memo";
import { spanOf } from "./mark";
import { type Plot, UsualPanel, thereAre } from "./panel";

const STEP = STEP_SECONDS["5m"];

export function dayQueries(scope: Scope, date: string, hasEnded = false): Queries {
  const day = { ...countQuery(scope), from: date, to: dateAfter(date, 1) };
  return {
    day: versusUsual({ ...day, granularity: "5m" }, "usual:sum", PANEL_MS),
    // Days that are stored without their hours still have totals.
    ...(hasEnded && { wholeDay: versusUsual(day) }),
  };
}

interface Props extends Pick<Plot, "size"> {
  /** Answers to the queries of these names. */
  day: Answer | undefined;
  wholeDay?: Answer | undefined;
  scope: Scope;
  date: string;
}

export const DayPanel = memo(({ day, wholeDay, scope, date, size }: Props) => {
  const today = useToday().date;
  const start = startOfDay(date);
  const length = startOfDay(dateAfter(date, 1)) - start;
  const elapsed = useNow() - start;
  const axis = useMemo((): Elapsed => {
    const tick = (position: number) => (position >= length ? "24:00" : inputOf(start + position).slice(11));
    return { tick, point: (position) => `until ${tick(position)}` };
  }, [start]);
  const format = (options: Intl.DateTimeFormatOptions) => siteFormat(options).format(start * 1_000);
  const weekday = format({ weekday: "long" });
  const name =
    date === today ? "Today" : date === dateAfter(today, -1) ? "Yesterday" : format({ day: "numeric", month: "long" });
  const title = `${name} against the usual ${weekday}`;
  const count = countOf(scope);
  const rows = entries(ifComplete(day));
  const latest = entries(wholeDay)[0] ?? rows.findLast((row) => row[count] !== null);
  const problem = usualProblem(wholeDay ?? day);
  if (!day || !latest || problem !== undefined) return <UsualPanel title={title} problem={problem} />;
  const isRunning = date === today;
  const standing = readStanding(latest, count);
  const ending = readStanding(rows.at(-1), count);
  const samples = number(latest[`samples.${count}`]) ?? 0;
  const views = scope.audience === "bots" ? "requests" : measureTitle(count).toLowerCase();
  const positions = rows.map((row) => seconds(row["time"]) + STEP - start);
  const plot = rows.length > 0 ? { name, rows, positions, count, axis, size } : undefined;
  return (
    <UsualPanel title={title} verdict={standing?.verdict} plot={plot}>
      <p class="standing" data-testid="standing">
        <b>{counted(number(latest[count]) ?? 0, views)}</b>
        {isRunning && ` ${axis.point(elapsed)}`}.{" "}
        {standing && (
          <span class="usual-span">
            Usual{isRunning && " by then"}: {spanOf(standing)}.
          </span>
        )}
      </p>
      {standing ? (
        <p class="muted usual-method">
          Usual is what {samples} earlier {weekday}s and chance explain.
          {isRunning && ending && ` A usual ${weekday} ends with ${spanOf(ending)} ${views}.`}
          {!ending && " Days that are stored without their hours are not in the chart."}
        </p>
      ) : (
        <p class="muted">
          {latest[`reason.${count}`] === "too_few_weeks"
            ? `There is no usual yet. It takes 3 earlier ${weekday}s that were counted in full, and ${thereAre(samples)}.`
            : `There is no usual yet. Too little was counted on earlier ${weekday}s.`}
        </p>
      )}
    </UsualPanel>
  );
});
