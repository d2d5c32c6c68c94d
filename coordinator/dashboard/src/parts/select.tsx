// Choice of one value from a menu. It may stand next to the buttons of the common values.

import { Menu } from "./menu";

interface Props {
  /** Description for screen readers. */
  label: string;
  /** Values with their texts. */
  options: readonly (readonly [value: string, text: string])[];
  value: string;
  /** Text while the value is none of the options. The default is only an arrow. */
  placeholder?: string;
  onChoose: (value: string) => void;
  onOpen?: (() => void) | undefined;
  id?: string;
}

export function Select({ label, options, value, placeholder, onChoose, onOpen, id = "more" }: Props) {
  const chosen = options.find(([option]) => option === value)?.[1];
  const summary = (
    <>
      <span class="hidden">{label}: </span>
      <bdi>{chosen ?? placeholder}</bdi>
    </>
  );
  return (
    <Menu id={id} isCurrent={chosen !== undefined} summary={summary} onOpen={onOpen}>
      {options.map(([option, text]) => (
        <button key={option} type="button" data-closes aria-pressed={option === value} onClick={() => onChoose(option)}>
          {text}
        </button>
      ))}
      {options.length === 0 && <span class="menu-heading">No others</span>}
    </Menu>
  );
}
