// Relative change of a number against one earlier period. It has no colour: only the usual gives a verdict
// (usual/mark.tsx).

import { trend } from "../answers/answer";
import { NONE, percent } from "../text/format";
import { measureFormat } from "../text/measures";

interface Props {
  now: number | null;
  then: number | null;
  /** For example "a week before". */
  versusLabel: string;
  measure: string;
  /** True to name the earlier period. */
  isLong?: boolean;
}

/** Compares the completed steps with the same steps of the earlier period. Shows a dash if that has no number. */
export function Trend({ now, then, versusLabel, measure, isLong = false }: Props) {
  const change = trend(now, then);
  if (change === null) {
    return (
      <span class="muted" title={`There are no numbers from ${versusLabel}`}>
        {isLong ? (
          `nothing ${versusLabel}`
        ) : (
          <>
            <span aria-hidden="true">{NONE}</span>
            <span class="hidden">no numbers from {versusLabel}</span>
          </>
        )}
      </span>
    );
  }
  const way = Math.abs(change) < 0.005 ? "level" : change > 0 ? "up" : "down";
  const format = measureFormat(measure);
  return (
    <>
      <span class="change" title={`${format(now)}, and ${format(then)} ${versusLabel}`}>
        <span class="arrow" aria-hidden="true">
          {way === "up" ? "▲ " : way === "down" ? "▼ " : ""}
        </span>
        {way !== "level" && <span class="hidden">{way} </span>}
        {percent(change)}
      </span>
      {isLong && <span class="versus"> vs {versusLabel}</span>}
    </>
  );
}
