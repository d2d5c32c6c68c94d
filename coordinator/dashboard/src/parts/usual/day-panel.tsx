// Panel that says in a sentence and a chart if today has more views than the same weekdays before it.

import { useMemo } from "preact/hooks";
import { entries, figure, number, seconds } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import type { Answer, Queries } from "../../live";
import { type Scope, countOf, countQuery } from "../../queries";
import { PANEL_MS, readStanding, usualProblem, versusUsual } from "../../queries/usual";
import type { Elapsed } from "../charts/chart";
import { counted } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { dimensionTitle } from "../../text/names";
import { useNow } from "../../state/hooks";
import { STEP_SECONDS } from "../../state/ranges";
import { dateAfter, inputOf, siteFormat, startOfDay } from "../../state/zone";
import { memo } from "../memo";
import { spanOf } from "./mark";
import { type Plot, UsualPanel, thereAre } from "./panel";
import type { ComponentChildren } from "preact";

const STEP = STEP_SECONDS["5m"];

/** The chart reaches this far beyond the present. The evening's numbers would flatten those of the night. */
const AHEAD_SECONDS = 3 * STEP_SECONDS["1h"];

export function dayQueries(scope: Scope, date: string): Queries {
  const day = { ...countQuery(scope), from: date, to: dateAfter(date, 1), granularity: "5m" };
  const queries: Queries = { day: versusUsual(day, "usual:sum", PANEL_MS) };
  // If only the site has a usual, the filters select something new.
  if (day.filters.length > 0) queries["siteDay"] = versusUsual({ ...countQuery(scope), from: date, filters: [] });
  return queries;
}

/** Dimensions that a reason names. */
const CULPRITS = ["url", "visit_source", "source", "country", "device"];

/** Returns the cause of a missing usual on a site that has one. */
function newnessOf(where: Scope["where"]): string {
  const [dimension = "", ...others] = Object.keys(where);
  return others.length === 0 && where[dimension]?.length === 1 && CULPRITS.includes(dimension)
    ? `This ${dimensionTitle(dimension).toLowerCase()} is new`
    : "The first views with these filters are recent";
}

interface Props extends Pick<Plot, "size"> {
  day: Answer | undefined;
  /** Today without the filters. */
  siteDay: Answer | undefined;
  scope: Scope;
  date: string;
  /** Reason for the verdict. */
  children?: ComponentChildren;
}

export const DayPanel = memo(({ day, siteDay, scope, date, size, children }: Props) => {
  const start = startOfDay(date);
  const length = startOfDay(dateAfter(date, 1)) - start;
  const elapsed = useNow() - start;
  const axis = useMemo((): Elapsed => {
    const tick = (position: number) => (position >= length ? "24:00" : inputOf(start + position).slice(11));
    return { tick, point: (position) => `until ${tick(position)}` };
  }, [start]);
  const weekday = siteFormat({ weekday: "long" }).format(start * 1_000);
  const title = `Today against the usual ${weekday}`;
  const count = countOf(scope);
  const until = start + elapsed + Math.min(AHEAD_SECONDS, Math.max(elapsed, 6 * STEP));
  const rows = entries(ifComplete(day)).filter((row) => row[count] !== null || seconds(row["time"]) < until);
  const latest = rows.findLast((row) => row[count] !== null);
  const problem = usualProblem(day);
  if (!day || !latest || problem !== undefined) return <UsualPanel title={title} problem={problem} />;
  const standing = readStanding(latest, count);
  const samples = number(latest[`samples.${count}`]) ?? 0;
  const views = measureTitle(count).toLowerCase();
  const positions = rows.map((row) => seconds(row["time"]) + STEP - start);
  const plot = { name: "Today", rows, positions, count, axis, size };
  return (
    <UsualPanel title={title} verdict={standing?.verdict} plot={plot}>
      <p class="standing" data-testid="standing">
        <b>{counted(number(latest[count]) ?? 0, views)}</b> {axis.point(elapsed)}.{" "}
        {standing && <span class="usual-span">Usual by then: {spanOf(standing)}.</span>}
      </p>
      {children}
      {!standing && (siteDay || Object.keys(scope.where).length === 0) && (
        <p class="muted">
          {latest[`reason.${count}`] !== "too_few_weeks"
            ? `There is no usual yet. Too little was counted on earlier ${weekday}s.`
            : figure(siteDay, `usual.${count}`) === null
              ? `There is no usual yet. It takes 3 earlier ${weekday}s that were counted in full, and ${thereAre(samples)}.`
              : `${newnessOf(scope.where)}. There is no usual yet, because it takes 3 earlier ${weekday}s.`}
        </p>
      )}
    </UsualPanel>
  );
});
