// Panel that says in a sentence and a chart if a day has more views than the same weekdays before it.
//
// Owns: the words. Does not own: the choice of the days (day.ts).

import { useMemo } from "preact/hooks";
import { type Scope, countOf, filtersOf } from "../traffic/queries";
import type { Elapsed } from "../../parts/chart";
import { counted } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { useToday } from "../../state/hooks";
import { STEP_SECONDS } from "../../state/ranges";
import { dateAfter, dateOf, siteFormat, startOfDay, wallClock } from "../../state/zone";
import type { Ask } from "./asking";
import { middleHalf } from "./curves";
import { MIN_DAYS, type Subject, curvesOf, loadDay, loadEarlierDays, standingOfDay } from "./day";
import { UsualPanel, spanOf } from "./panel";
import { usePolled } from "./polled";

const DAY = STEP_SECONDS["1d"];
const TODAY_MS = 5_000;
const PAST_MS = 600_000;

const clockOf = (position: number) => (position >= DAY ? "24:00" : new Date(position * 1_000).toISOString().slice(11, 16));
const CLOCK: Elapsed = { tick: clockOf, point: (position) => `until ${clockOf(position)}` };

async function loadUntilNow(ask: Ask, subject: Subject, now: number) {
  const position = dateOf(now) > subject.date ? DAY : wallClock(now) % DAY;
  return { day: await loadDay(ask, subject, position), position };
}

export function DayPanel({ scope, date }: { scope: Scope; date: string }) {
  const today = useToday().date;
  const subject = { site: scope.site, count: countOf(scope), filters: filtersOf(scope.where, scope.audience), date };
  const key = JSON.stringify(subject);
  const own = usePolled((ask, now) => loadUntilNow(ask, subject, now), key, date === today ? TODAY_MS : PAST_MS);
  const { value: earlier, problem: earlierProblem } = usePolled((ask) => loadEarlierDays(ask, subject), key, PAST_MS);
  const curves = useMemo(() => curvesOf(earlier ?? []), [earlier]);
  const format = (options: Intl.DateTimeFormatOptions) => siteFormat(options).format(startOfDay(date) * 1_000);
  const weekday = format({ weekday: "long" });
  const name = date === today ? "Today" : date === dateAfter(today, -1) ? "Yesterday" : format({ day: "numeric", month: "long" });
  const title = `${name} against the usual ${weekday}`;
  const problem = own.problem ?? earlierProblem;
  if (!own.value || !earlier) return <UsualPanel title={title} problem={problem} />;
  const { day, position } = own.value;
  const isRunning = position < DAY;
  const standing = standingOfDay(day, position, earlier);
  const views = scope.audience === "bots" ? "requests" : measureTitle(subject.count).toLowerCase();
  const wholeDay = `A usual ${weekday} ends with ${spanOf(middleHalf(earlier.map(({ total }) => total)))} ${views}.`;
  if (!standing) {
    return (
      <UsualPanel title={title} problem={problem}>
        <p class="muted">
          {earlier.length < MIN_DAYS
            ? `There is no usual yet. It takes ${MIN_DAYS} earlier ${weekday}s that were counted in full, and there ${earlier.length === 1 ? "is" : "are"} ${earlier.length || "none"}.`
            : `${wholeDay} Earlier ${weekday}s are stored without their hours, so the verdict comes when today is over.`}
        </p>
      </UsualPanel>
    );
  }
  const plot = day.curve && curves.length > 0 ? { name, curve: day.curve, current: position, usual: curves, end: DAY, axis: CLOCK } : undefined;
  return (
    <UsualPanel title={title} problem={problem} verdict={standing.verdict} plot={plot}>
      <p class="standing" data-testid="standing">
        <b>{counted(standing.views, views)}</b>
        {isRunning && ` until ${clockOf(position)}`}. <span class="usual-span">Usual{isRunning && " by then"}: {spanOf(standing)}.</span>
      </p>
      <p class="muted">
        Usual is the middle half of {standing.days} earlier {weekday}s.{isRunning && ` ${wholeDay}`}
        {!plot && " Days that are stored without their hours have no chart."}
        {plot && curves.length < standing.days && ` The chart has the ${curves.length} that are stored with their hours.`}
      </p>
    </UsualPanel>
  );
}
