// Form that changes a setting: its button, its question about unknown names, its request, and the server's objection.

import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import type { SettingsError } from "../../live/settings";
import { announceChange } from "../../state/settings";
import { sentence } from "../../text/format";
import "./changes.css";
import type { Doubt } from "./doubts";

/** Longest name or reason that the server takes. */
export const MAX_CHARACTERS = 120;

interface Props {
  /** Text of the button. */
  action: string;
  isDisabled?: boolean;
  /** True if the change takes something away. */
  isDestructive?: boolean;
  /** Returns the typed names that match nothing. The form shows them, and takes a second click as the answer. */
  findDoubts?: (fields: FormData) => Promise<Doubt[]>;
  onSubmit: (fields: FormData) => Promise<unknown>;
  /** Called after the change, and by the button Cancel. */
  onClose?: (() => void) | undefined;
  children?: ComponentChildren;
}

export function ChangeForm(props: Props) {
  const { action, isDisabled = false, isDestructive = false, findDoubts, onSubmit, onClose, children } = props;
  const element = useRef<HTMLFormElement>(null);
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState("");
  const [doubts, setDoubts] = useState<Doubt[]>([]);

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    if (isBusy) return;
    const form = event.currentTarget as HTMLFormElement;
    const fields = new FormData(form);
    setBusy(true);
    setProblem("");
    const found = (await findDoubts?.(fields)) ?? [];
    // The person may have cancelled during the lookup.
    if (!form.isConnected) return;
    // A save would close the form, and lose the text that was typed during the lookup.
    if (JSON.stringify([...new FormData(form)]) !== JSON.stringify([...fields])) return setBusy(false);
    setDoubts(found);
    if (found.every(({ problem }) => doubts.some((shown) => shown.problem === problem))) await send(form, fields);
    setBusy(false);
  }

  async function send(form: HTMLFormElement, fields: FormData): Promise<void> {
    try {
      await onSubmit(fields);
      onClose?.();
    } catch (error) {
      setProblem(describe(error as SettingsError, form));
    }
    // A request without a reply may have been stored, too.
    announceChange();
  }

  // Buttons among the fields change them, too.
  function clicked({ target }: MouseEvent): void {
    if ((target as Element).closest('[type="button"]:not(.band *)')) setDoubts([]);
  }

  function correct(doubt: Doubt): void {
    const input = element.current?.elements.namedItem(doubt.field);
    if (!(input instanceof HTMLInputElement)) return;
    input.value = input.value.replace(doubt.typed, () => doubt.near ?? "");
    input.dispatchEvent(new Event("input"));
    input.focus();
    setDoubts(doubts.filter((other) => other !== doubt));
  }

  return (
    // biome-ignore lint/a11y/useKeyWithClickEvents: a button that is pressed with a key sends a click, too.
    <form
      class="change-form"
      ref={element}
      aria-busy={isBusy}
      onSubmit={submit}
      onInput={() => setDoubts([])}
      onClick={clicked}
    >
      {children}
      {doubts.map((doubt) => (
        <p key={doubt.field + doubt.typed} class="band" data-kind="partial" role="alert" data-testid="doubt">
          {doubt.problem}{" "}
          {doubt.near === undefined ? (
            "Check its spelling, unless it is new."
          ) : (
            <button type="button" class="link-button" onClick={() => correct(doubt)}>
              Use “<bdi>{doubt.near}</bdi>”
            </button>
          )}
        </p>
      ))}
      {problem !== "" && (
        <p class="form-error" role="alert">
          {problem}
        </p>
      )}
      <div class="form-end">
        {onClose && (
          <button type="button" class="quiet-button" onClick={onClose}>
            Cancel
          </button>
        )}
        {/* A disabled button would lose the focus while it is busy. */}
        <button
          type="submit"
          class="button"
          data-destructive={isDestructive}
          disabled={isDisabled}
          aria-disabled={isBusy}
        >
          {action}
          {doubts.length > 0 && " anyway"}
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

/** Returns an error as a sentence. The server's message continues the name of its field, so the label takes that place. */
function describe({ field, message }: SettingsError, form: HTMLFormElement): string {
  // A message that begins with an address or a noun has its subject.
  if (/^\S+@/.test(message)) return `${message}.`;
  if (!field || /^("|(the|another|too) )/.test(message)) return sentence(message);
  const input = form.elements.namedItem(field.replace(/\.\w+$/, ""));
  const label = input instanceof HTMLInputElement ? (input.ariaLabel ?? input.labels?.[0]?.textContent) : undefined;
  return sentence(`${label ? `“${label}”` : `the ${field}`} ${message}`);
}
