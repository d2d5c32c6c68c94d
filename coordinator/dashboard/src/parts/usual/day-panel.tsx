// Panel that says in a sentence and a chart if a day has more views than the same weekdays before it.
//
// Owns: the words. Does not own: the choice of the days (day.ts).

import { useMemo } from "preact/hooks";
import { type Scope, countOf } from "../../queries";
import type { Elapsed } from "../charts/chart";
import { counted } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { useToday } from "../../state/hooks";
import { STEP_SECONDS } from "../../state/ranges";
import { dateAfter, siteFormat, startOfDay } from "../../state/zone";
import { middleHalf } from "../../queries/usual/curves";
import { curvesOf } from "../../queries/usual/day";
import { useUsualDay } from "../../queries/usual/hooks";
import { spanOf } from "./mark";
import { type Plot, UsualPanel } from "./panel";
import { MIN_WEEKS } from "../../queries/usual/weeks";

const DAY = STEP_SECONDS["1d"];

const clockOf = (position: number) =>
  position >= DAY ? "24:00" : new Date(position * 1_000).toISOString().slice(11, 16);
const CLOCK: Elapsed = { tick: clockOf, point: (position) => `until ${clockOf(position)}` };

export function DayPanel({ scope, date, size }: { scope: Scope; date: string } & Pick<Plot, "size">) {
  const today = useToday().date;
  const { own, earlier, standing, problem } = useUsualDay(scope, date);
  const curves = useMemo(() => curvesOf(earlier ?? []), [earlier]);
  const format = (options: Intl.DateTimeFormatOptions) => siteFormat(options).format(startOfDay(date) * 1_000);
  const weekday = format({ weekday: "long" });
  const name =
    date === today ? "Today" : date === dateAfter(today, -1) ? "Yesterday" : format({ day: "numeric", month: "long" });
  const title = `${name} against the usual ${weekday}`;
  if (!own || !earlier) return <UsualPanel title={title} problem={problem} />;
  const { day, position } = own;
  const isRunning = position < DAY;
  const views = scope.audience === "bots" ? "requests" : measureTitle(countOf(scope)).toLowerCase();
  const wholeDay = `A usual ${weekday} ends with ${spanOf(middleHalf(earlier.map(({ total }) => total)))} ${views}.`;
  const plot = day.curve && { name, curve: day.curve, current: position, usual: curves, end: DAY, axis: CLOCK, size };
  return (
    <UsualPanel title={title} problem={problem} verdict={standing?.verdict} plot={plot}>
      <p class="standing" data-testid="standing">
        <b>{counted(day.total, views)}</b>
        {isRunning && ` until ${clockOf(position)}`}.{" "}
        {standing && (
          <span class="usual-span">
            Usual{isRunning && " by then"}: {spanOf(standing)}.
          </span>
        )}
      </p>
      {standing ? (
        <p class="muted usual-method">
          Usual is the middle half of {standing.days} earlier {weekday}s.{isRunning && ` ${wholeDay}`}
          {(!plot || curves.length < standing.days) &&
            " Days that are stored without their hours are not in the chart."}
        </p>
      ) : (
        <p class="muted">
          {earlier.length < MIN_WEEKS
            ? `There is no usual yet. It takes ${MIN_WEEKS} earlier ${weekday}s that were counted in full, and there ${earlier.length === 1 ? "is" : "are"} ${earlier.length || "none"}.`
            : `${wholeDay} Earlier ${weekday}s are stored without their hours, so the verdict comes when today is over.`}
        </p>
      )}
    </UsualPanel>
  );
}
