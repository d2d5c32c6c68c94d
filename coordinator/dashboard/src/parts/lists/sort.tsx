// Heading of a column by which a table can be sorted.

export type Direction = "ascending" | "descending";

interface Props {
  title: string;
  hint?: string | undefined;
  /** Undefined if the table is sorted by another column. */
  direction: Direction | undefined;
  class?: string | undefined;
  onSort: () => void;
}

export function SortHead({ title, hint, direction, class: className, onSort }: Props) {
  return (
    <th scope="col" class={className} aria-sort={direction}>
      <button type="button" class="sort" title={hint} onClick={onSort}>
        {title}
      </button>
    </th>
  );
}

/** The same for a list that is not a table. */
export function SortButton({ title, direction, onSort }: Props) {
  return (
    <button
      type="button"
      class="sort"
      data-sort={direction}
      aria-label={direction ? `Sorted by ${title}, ${direction}` : `Sort by ${title}`}
      onClick={onSort}
    >
      {title}
    </button>
  );
}
