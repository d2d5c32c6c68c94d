// Form that changes a setting: its button, its request, and the server's objection.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { SettingsError } from "../../live/settings";
import { announceChange } from "../../state/settings";
import { sentence } from "../../text/format";
import "./changes.css";

/** Longest name or reason that the server takes. */
export const MAX_CHARACTERS = 120;

interface Props {
  /** Text of the button. */
  action: string;
  isDisabled?: boolean;
  /** True if the change takes something away. */
  isDestructive?: boolean;
  onSubmit: (fields: FormData) => Promise<unknown>;
  /** Called after the change, and by the button Cancel. */
  onClose?: (() => void) | undefined;
  children?: ComponentChildren;
}

export function ChangeForm({ action, isDisabled = false, isDestructive = false, onSubmit, onClose, children }: Props) {
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState("");

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    setBusy(true);
    setProblem("");
    try {
      await onSubmit(new FormData(form));
      onClose?.();
    } catch (error) {
      setProblem(describe(error as SettingsError, form));
    }
    setBusy(false);
    // A request without a reply may have been stored, too.
    announceChange();
  }

  return (
    <form class="change-form" aria-busy={isBusy} onSubmit={submit}>
      {children}
      <p class="form-error" role="alert">
        {problem}
      </p>
      <div class="form-end">
        {onClose && (
          <button type="button" class="quiet-button" onClick={onClose}>
            Cancel
          </button>
        )}
        <button type="submit" class="button" data-destructive={isDestructive} disabled={isBusy || isDisabled}>
          {action}
          {isBusy && " …"}
        </button>
      </div>
    </form>
  );
}

export function fieldText(fields: FormData, name: string): string {
  return String(fields.get(name) ?? "").trim();
}

/** Returns the items of a field that lists them with commas or spaces. */
export function fieldList(fields: FormData, name: string): string[] {
  return fieldText(fields, name).match(/[^\s,;]+/g) ?? [];
}

function describe({ field, message }: SettingsError, form: HTMLFormElement): string {
  // A message that begins with the typed value has its subject.
  if (!field || message.startsWith('"')) return sentence(message);
  const input = form.elements.namedItem(field);
  const label = input instanceof HTMLInputElement ? input.labels?.[0]?.textContent : undefined;
  return sentence(`${label ? `“${label}”` : `the ${field}`} ${message}`);
}
