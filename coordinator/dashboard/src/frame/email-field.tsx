// Field for the person's own e-mail address.

import type { InputHTMLAttributes } from "preact";
import { Field } from "../parts/field";

export function EmailField({ note = "", ...input }: { note?: string } & InputHTMLAttributes<HTMLInputElement>) {
  return (
    <Field
      label={`Your e-mail address ${note}`.trim()}
      name="email"
      inputMode="email"
      autocomplete="email"
      {...input}
    />
  );
}
