// Text that a person copies, with its button.

import { useRef, useState } from "preact/hooks";

export function CopyField({ label, value }: { label: string; value: string }) {
  const field = useRef<HTMLInputElement>(null);
  const [action, setAction] = useState("Copy");

  async function copy(): Promise<void> {
    try {
      await navigator.clipboard.writeText(value);
      setAction("Copied");
    } catch {
      // Pages served over plain HTTP have no clipboard.
      field.current?.select();
      setAction(document.execCommand("copy") ? "Copied" : "Selected");
    }
  }

  return (
    <div class="copy-field">
      <label class="labelled">
        {label}
        <input ref={field} class="field" readOnly value={value} onFocus={(event) => event.currentTarget.select()} />
      </label>
      <button
        type="button"
        class="button"
        aria-live="polite"
        onClick={() => void copy()}
        onBlur={() => setAction("Copy")}
      >
        {action}
        <span class="hidden"> {label.toLowerCase()}</span>
      </button>
    </div>
  );
}
