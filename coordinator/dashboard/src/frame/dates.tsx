// Dialog for the choice of any time range.

import { useState } from "preact/hooks";
import { Dialog } from "../parts/dialog";
import { STEP_SECONDS, fixedRange, rangeOf, rangeProblem, todayOf } from "../state/ranges";
import { dateOf, zoneTitle } from "../state/zone";

interface Props {
  /** Current range, to begin with. */
  range: string;
  onClose: () => void;
  onRange: (range: string) => void;
}

/** Returns a range as two dates, with times only if it is shorter than a day. Most people choose whole days. */
function asDates(name: string): string {
  if (name.includes("..")) return name;
  const today = todayOf(Date.now() / 1_000);
  const { start, end, seconds } = rangeOf(name, today);
  if (start === undefined && seconds < STEP_SECONDS["1d"]) return fixedRange(name, today);
  return `${dateOf(start ?? today.now - seconds)}..${end === undefined ? today.date : dateOf(end - 1)}`;
}

export function DatesDialog({ range, onClose, onRange }: Props) {
  const [error, setError] = useState("");
  const [[from = "", to = ""]] = useState(() => asDates(range).split(".."));
  const [fromDate = "", fromTime = ""] = from.split("T");
  const [toDate = "", toTime = ""] = to.split("T");
  const choose = (event: SubmitEvent) => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    const moment = (name: string) => {
      const time = String(fields.get(`${name}-time`));
      return String(fields.get(name)) + (time === "" ? "" : `T${time}`);
    };
    const chosen = `${moment("from")}..${moment("to")}`;
    const problem = rangeProblem(chosen, Date.now() / 1_000);
    if (problem !== undefined) {
      setError(problem);
      return;
    }
    onRange(chosen);
    onClose();
  };
  const date = (name: string, label: string, value: string, time: string) => (
    <fieldset>
      <legend>{label}</legend>
      <input
        class="field"
        type="date"
        name={name}
        required
        max="2099-12-31"
        defaultValue={value}
        aria-label={`${label}: day`}
      />
      <input
        class="field"
        type="time"
        name={`${name}-time`}
        defaultValue={time}
        aria-label={`${label}: time, optional`}
      />
    </fieldset>
  );
  return (
    <Dialog id="dates" title="Choose dates" onClose={onClose}>
      <form onSubmit={choose}>
        {date("from", "From", fromDate, fromTime)}
        {date("to", "To, including this day", toDate, toTime)}
        <p class="muted">
          The times are optional, and in {zoneTitle()}. They are rounded to five minutes, or to whole days if the range
          is longer than 14 days.
        </p>
        <p class="form-error" role="alert">
          {error}
        </p>
        <p class="form-end">
          <button type="submit" class="button">
            Show
          </button>
        </p>
      </form>
    </Dialog>
  );
}
