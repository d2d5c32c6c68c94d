// Dialog for the choice of any time range.

import { useState } from "preact/hooks";
import { Dialog } from "../parts/dialog";
import { isRange } from "../state/ranges";
import { dateOf, zoneTitle } from "../state/zone";

interface Props {
  /** Current range, to begin with. */
  range: string;
  onClose: () => void;
  onRange: (range: string) => void;
}

export function DatesDialog({ range, onClose, onRange }: Props) {
  const [error, setError] = useState("");
  const today = dateOf(Date.now() / 1_000);
  const [from = "", to = ""] = range.includes("..") ? range.split("..") : [];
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
    if (!isRange(chosen)) {
      setError("The end is before the start.");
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
        max={today}
        defaultValue={value || today}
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
        <p class="muted">The times are optional, and in {zoneTitle()}.</p>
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
