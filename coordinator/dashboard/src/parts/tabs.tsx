// Heading of a card that is also the choice of its content.

import { Select } from "./select";

interface Props<Name extends string> {
  options: readonly (readonly [name: Name, title: string, hint?: string])[];
  value: Name;
  /** Number of options with a button. The others are in a menu. */
  buttons?: number;
  onChoose: (name: Name) => void;
  /** Set if opening the menu can find further options. */
  onOpen?: (() => void) | undefined;
}

export function Tabs<Name extends string>({ options, value, buttons = options.length, onChoose, onOpen }: Props<Name>) {
  const heading = options.find(([name]) => name === value)?.[1];
  if (options.length === 1) return <h2>{heading}</h2>;
  const others = options.slice(buttons).map(([name, title]) => [name, title] as const);
  return (
    <div class="panel-tabs">
      <h2 class="hidden">{heading}</h2>
      {options.slice(0, buttons).map(([name, title, hint]) => (
        <button
          key={name}
          type="button"
          aria-pressed={name === value}
          title={hint}
          data-testid="panel-tab"
          data-dimension={name}
          onClick={() => onChoose(name)}
        >
          {title}
        </button>
      ))}
      {(others.length > 0 || onOpen) && (
        <Select
          onOpen={onOpen}
          label="Other tables"
          options={others}
          value={value}
          onChoose={(name) => onChoose(name as Name)}
        />
      )}
    </div>
  );
}
