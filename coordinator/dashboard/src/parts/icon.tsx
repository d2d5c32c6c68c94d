// Icons of buttons.

const PATHS = {
  board: "M3 7V3h4M13 3h4v4M17 13v4h-4M7 17H3v-4",
  filter: "M3 5h14M6 10h8M8.5 15h3",
  home: "M3.5 9.5L10 3.5l6.5 6v7h-4.5v-4.5h-4v4.5H3.5z",
  readers:
    "M10.8 6.5a2.8 2.8 0 1 1-5.6 0 2.8 2.8 0 0 1 5.6 0M2.5 16a5.6 5.6 0 0 1 11 0M13.5 4a2.8 2.8 0 0 1 0 5M15.5 12a5.6 5.6 0 0 1 2 4",
  save: "M10 3.5v9M6.5 9.5l3.5 3.5 3.5-3.5M4 16.5h12",
  search: "M14 9a5 5 0 1 1-10 0 5 5 0 0 1 10 0M13 13l4 4",
};

export function Icon({ name }: { name: keyof typeof PATHS }) {
  return (
    <svg
      class="icon"
      viewBox="0 0 20 20"
      fill="none"
      stroke="currentColor"
      stroke-width="1.6"
      stroke-linecap="round"
      stroke-linejoin="round"
      aria-hidden="true"
    >
      <path d={PATHS[name]} />
    </svg>
  );
}
