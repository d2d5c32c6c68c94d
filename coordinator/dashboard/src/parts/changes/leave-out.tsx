// Form that hides events. It counts them before the owner confirms.

import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Preview, type Selection, type SettingsError, previewCorrection, postRecord } from "../../live/settings";
import { counted, sentence } from "../../text/format";
import { Field } from "../field";
import { ChangeForm, MAX_CHARACTERS, fieldText } from "./form";
import { addMoney, formatMoney } from "../../answers/money";

interface Props {
  site: string;
  selection: Selection;
  /** Example of a reason. */
  example: string;
  /** True if the owner may hide later events, too. The selection must have a filter. */
  offersOngoing?: boolean;
  onHidden?: () => void;
  onClose: () => void;
  /** Description of the selection. */
  children: ComponentChildren;
}

export function LeaveOutForm({ site, selection: given, example, offersOngoing, onHidden, onClose, children }: Props) {
  const [ongoing, setOngoing] = useState(false);
  const selection = ongoing && "events" in given ? { events: { ...given.events, ongoing } } : given;
  const key = JSON.stringify([site, selection]);
  const [preview, setPreview] = useState<{ key: string; effect?: Preview; problem?: string }>();
  useEffect(() => {
    previewCorrection(site, selection).then(
      (effect) => setPreview({ key, effect }),
      ({ field, message }: SettingsError) => setPreview({ key, problem: field ? `the ${field} ${message}` : message }),
    );
  }, [key]);
  const { effect, problem } = preview?.key === key ? preview : {};
  const { events, equalOrders = 0, laterRefunds = 0 } = effect ?? {};

  async function hide(fields: FormData): Promise<void> {
    await postRecord("corrections", { site, reason: fieldText(fields, "reason"), ...selection });
    onHidden?.();
  }

  return (
    <ChangeForm action="Leave out" isDestructive isDisabled={!events} onSubmit={hide} onClose={onClose}>
      <p>{children}</p>
      {offersOngoing && (
        <label>
          <input type="checkbox" checked={ongoing} onChange={() => setOngoing(!ongoing)} />
          Also leave out all later events that match
        </label>
      )}
      <p class="band" data-kind={problem ? "error" : "note"} role="status" data-testid="preview">
        {problem ? sentence(problem) : previewText(effect)}
      </p>
      {equalOrders > 0 && (
        <p class="band" data-kind="partial" role="status">
          That includes {counted(equalOrders, "other orders")} of the same five minutes, which cannot be told from this
          one. To take out only this one, send a refund instead.
        </p>
      )}
      {laterRefunds > 0 && (
        <p>The site has had {counted(laterRefunds, "refunds")} since. If one is for this order, leave it out too.</p>
      )}
      <Field label="Reason" name="reason" required maxLength={MAX_CHARACTERS} placeholder={example} />
      <p class="muted">
        The events stay stored, but count for no one. You can undo this in Settings, under Corrections.
      </p>
    </ChangeForm>
  );
}

function previewText(effect: Preview | undefined): string {
  if (!effect) return "Counting the events …";
  const { events, revenue = [] } = effect;
  if (events === 0) return "No event that still counts matches this.";
  const money = addMoney(revenue.map(({ currency, cents }) => [currency, cents]));
  return `This hides ${counted(events, "events")}${money.size > 0 ? ` and ${formatMoney(money)} of revenue` : ""}.`;
}
