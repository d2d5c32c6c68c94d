// Choice of the time range.

import { useState } from "preact/hooks";
import { More } from "../parts/more";
import { NARROW, type Navigate, useMedia, useToday } from "../state/hooks";
import { COMMON_RANGES, RANGE_NAMES, rangeOf } from "../state/ranges";
import { capital } from "../text/format";
import { DatesDialog } from "./dates";

const CHOOSE_DATES = "dates";
const PHONE_RANGES = ["today", "week"];

/** Shows buttons for the common ranges, and a menu of the others. */
export function Ranges({ range, navigate }: { range: string; navigate: Navigate }) {
  const [isChoosing, setChoosing] = useState(false);
  const today = useToday();
  const common: readonly string[] = useMedia(NARROW) ? PHONE_RANGES : COMMON_RANGES;
  const others = [...(range.includes("..") ? [range] : []), ...RANGE_NAMES.filter((name) => !common.includes(name))];
  const options = others.map((name) => [name, capital(rangeOf(name, today).words.replace(/^the /, ""))] as const);
  return (
    <>
      <div class="ranges" role="group" aria-label="Time range">
        {common.map((name) => (
          <button key={name} type="button" aria-pressed={name === range} onClick={() => navigate({ range: name })}>
            {rangeOf(name, today).label}
          </button>
        ))}
        <More
          id="more-ranges"
          label="Other time ranges"
          options={[...options, [CHOOSE_DATES, "Choose dates …"]]}
          value={range}
          onChoose={(name) => (name === CHOOSE_DATES ? setChoosing(true) : navigate({ range: name }))}
        />
      </div>
      <DatesDialog
        isOpen={isChoosing}
        range={range}
        onClose={() => setChoosing(false)}
        onRange={(range) => navigate({ range })}
      />
    </>
  );
}
