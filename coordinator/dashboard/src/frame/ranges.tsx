// Choice of the time range, and of the period that it is compared with.

import { useState } from "preact/hooks";
import { Select } from "../parts/select";
import { NARROW, type Navigate, useMedia, useToday } from "../state/hooks";
import { COMMON_RANGES, PERIODS, RANGE_NAMES, isFarEnough, lengthInDays, rangeOf, withVersus } from "../state/ranges";
import { canHaveUsual } from "../queries/usual";
import type { Address } from "../state/address";
import { dateAfter, dateOf } from "../state/zone";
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
        <Select
          placeholder="Other"
          id="more-ranges"
          label="Other time ranges"
          options={[...options, [CHOOSE_DATES, "Choose dates …"]]}
          value={range}
          onChoose={(name) => (name === CHOOSE_DATES ? setChoosing(true) : navigate({ range: name }))}
        />
      </div>
      {isChoosing && (
        <DatesDialog range={range} onClose={() => setChoosing(false)} onRange={(range) => navigate({ range })} />
      )}
    </>
  );
}

export function Versus({ address: { range: name, versus }, navigate }: { address: Address; navigate: Navigate }) {
  const today = useToday();
  const range = rangeOf(name, today);
  const latest = dateAfter(dateOf(range.start ?? today.now - range.seconds), -lengthInDays(range));
  const isDate = versus.includes("-");
  const periods = Object.entries(PERIODS)
    .filter(([, { days }]) => isFarEnough(range, days))
    .map(([name, { versusLabel }]) => [name, `Beside ${versusLabel}`] as const);
  return (
    <div class="control">
      <Select
        id="versus"
        label="Comparison"
        options={[
          ["", `Against ${canHaveUsual(range) ? "the usual" : range.versusLabel}`],
          ...periods,
          [isDate ? versus : latest, "Beside another date"],
        ]}
        value={isDate || periods.some(([name]) => name === versus) ? versus : ""}
        onChoose={(versus) => navigate({ versus })}
      />
      {isDate && (
        <input
          class="field"
          type="date"
          aria-label="First day of the other period"
          required
          min="2000-01-01"
          defaultValue={versus}
          onChange={({ currentTarget: { validity, value } }) =>
            validity.valid && navigate({ versus: value }, "replace")
          }
        />
      )}
      {isDate && !withVersus(range, versus, today).beside && <span role="status">Choose an earlier day.</span>}
    </div>
  );
}
