// List of the active filters. A click on a chip removes its filter.

import type { Filters } from "../state/address";
import { filterWords } from "../text/names";
import { usePlaceNames } from "../text/places";

interface Props {
  where: Filters;
  onToggle: (dimension: string, value: string) => void;
  onClear: () => void;
}

export function FilterChips({ where, onToggle, onClear }: Props) {
  const chips = Object.entries(where).flatMap(([dimension, values]) =>
    values.map((value) => ({ dimension, value, ...filterWords(dimension, value) })),
  );
  usePlaceNames(chips.some(({ dimension }) => dimension.startsWith("subdivision")));
  if (chips.length === 0) return null;
  return (
    <ul class="chips" aria-label="Filters">
      {chips.map(({ dimension, value, title, verb, name }) => (
        <li key={`${dimension} ${value}`}>
          <button
            type="button"
            class="chip"
            data-testid="chip"
            data-dimension={dimension}
            data-value={value}
            title="Remove this filter"
            onClick={() => onToggle(dimension, value)}
          >
            <span class="chip-text">
              <span class="muted">
                {title} {verb && `${verb} `}
              </span>
              <bdi>{name}</bdi>
            </span>
            <span class="chip-cross" aria-hidden="true">
              ×
            </span>
            <span class="hidden">, remove this filter</span>
          </button>
        </li>
      ))}
      {chips.length > 1 && (
        <li>
          <button type="button" class="small-button" onClick={onClear}>
            Clear all
          </button>
        </li>
      )}
    </ul>
  );
}
