// Form that hides events. It counts them before the owner confirms.

import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Selection, type SettingsError, countHidden, postRecord } from "../../live/settings";
import { counted, sentence } from "../../text/format";
import { Field } from "../field";
import { ChangeForm, MAX_CHARACTERS, fieldText } from "./form";

interface Props {
  site: string;
  selection: Selection;
  /** Example of a reason. */
  example: string;
  onHidden?: () => void;
  onClose: () => void;
  /** Description of the selection. */
  children: ComponentChildren;
}

export function LeaveOutForm({ site, selection, example, onHidden, onClose, children }: Props) {
  const key = JSON.stringify([site, selection]);
  const [preview, setPreview] = useState<{ key: string; events?: number; problem?: string }>();
  useEffect(() => {
    countHidden(site, selection).then(
      (events) => setPreview({ key, events }),
      ({ field, message }: SettingsError) => setPreview({ key, problem: field ? `the ${field} ${message}` : message }),
    );
  }, [key]);
  const { events, problem } = preview?.key === key ? preview : {};

  async function hide(fields: FormData): Promise<void> {
    await postRecord("corrections", { site, reason: fieldText(fields, "reason"), ...selection });
    onHidden?.();
  }

  return (
    <ChangeForm action="Leave out" isDestructive isDisabled={!events} onSubmit={hide} onClose={onClose}>
      <p>{children}</p>
      <p class="band" data-kind={problem ? "error" : "note"} role="status" data-testid="preview">
        {problem ? sentence(problem) : previewText(events)}
      </p>
      <Field label="Reason" name="reason" required maxLength={MAX_CHARACTERS} placeholder={example} />
      <p class="muted">
        The events stay stored, but count for no one. You can undo this in Settings, under Corrections.
      </p>
    </ChangeForm>
  );
}

function previewText(events: number | undefined): string {
  if (events === undefined) return "Counting the events …";
  return events === 0 ? "No event that still counts matches this." : `This hides ${counted(events, "events")}.`;
}
