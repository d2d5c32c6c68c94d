// Menu of further choices, next to the buttons of the common ones.

import { Menu } from "./menu";

interface Props {
  /** Description for screen readers. */
  label: string;
  /** Values with their texts. */
  options: readonly (readonly [value: string, text: string])[];
  value: string;
  onChoose: (value: string) => void;
  id?: string;
}

export function More({ label, options, value, onChoose, id = "more" }: Props) {
  const chosen = options.find(([option]) => option === value)?.[1];
  return (
    <Menu
      id={id}
      isCurrent={chosen !== undefined}
      summary={
        <>
          {chosen ?? "More"}
          <span class="hidden">: {label}</span>
        </>
      }
    >
      {options.map(([option, text]) => (
        <button key={option} type="button" data-closes aria-pressed={option === value} onClick={() => onChoose(option)}>
          {text}
        </button>
      ))}
    </Menu>
  );
}
