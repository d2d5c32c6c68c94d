// List of further choices, next to the buttons of the common ones.

interface Props {
  /** Description for screen readers. */
  label: string;
  /** Values with their texts. */
  options: readonly (readonly [value: string, text: string])[];
  value: string;
  onChoose: (value: string) => void;
  id?: string;
}

export function More({ label, options, value, onChoose, id }: Props) {
  const isChosen = options.some(([option]) => option === value);
  const shown = isChosen ? value : "";
  return (
    <select
      class="more-select"
      aria-label={label}
      data-testid={id}
      data-chosen={isChosen}
      value={shown}
      onChange={(event) => {
        const chosen = event.currentTarget.value;
        // The list shows the current value until the choice has an effect.
        event.currentTarget.value = shown;
        onChoose(chosen);
      }}
    >
      {!isChosen && (
        <option value="" disabled hidden>
          More …
        </option>
      )}
      {options.map(([option, text]) => (
        <option key={option} value={option}>
          {text}
        </option>
      ))}
    </select>
  );
}
