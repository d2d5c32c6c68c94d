// Field of a form, below its label.

import type { InputHTMLAttributes } from "preact";

export function Field({ label, ...input }: { label: string } & InputHTMLAttributes<HTMLInputElement>) {
  return (
    <label class="labelled">
      {label}
      <input class="field" autocapitalize="off" autocomplete="off" spellcheck={false} {...input} />
    </label>
  );
}
