// Icons of buttons.

const PATHS = {
  account: "M13.2 6.5a3.2 3.2 0 1 1-6.4 0 3.2 3.2 0 0 1 6.4 0M3.5 17a6.6 6.6 0 0 1 13 0",
  board: "M3 7V3h4M13 3h4v4M17 13v4h-4M7 17H3v-4",
  close: "M5 5l10 10M15 5L5 15",
  filter: "M3 5h14M6 10h8M8.5 15h3",
  home: "M3.5 9.5L10 3.5l6.5 6v7h-4.5v-4.5h-4v4.5H3.5z",
  help: "M7 7.2a3 3 0 1 1 4.3 2.7c-.8.4-1.3 1-1.3 2.1M10 15.5v.1",
  link: "M8 12l4-4M9 5.5l1.5-1.5a3.9 3.9 0 0 1 5.5 5.5L14.5 11M11 14.5L9.5 16A3.9 3.9 0 0 1 4 10.5L5.5 9",
  readers:
    "M10.8 6.5a2.8 2.8 0 1 1-5.6 0 2.8 2.8 0 0 1 5.6 0M2.5 16a5.6 5.6 0 0 1 11 0M13.5 4a2.8 2.8 0 0 1 0 5M15.5 12a5.6 5.6 0 0 1 2 4",
  save: "M10 3.5v9M6.5 9.5l3.5 3.5 3.5-3.5M4 16.5h12",
  search: "M14 9a5 5 0 1 1-10 0 5 5 0 0 1 10 0M13 13l4 4",
  theme: "M16.5 11.8A6.8 6.8 0 1 1 8.2 3.5a6 6 0 0 0 8.3 8.3z",
  up: "M10 16V4M5.5 8.5L10 4l4.5 4.5",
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

interface ButtonProps {
  name: keyof typeof PATHS;
  label: string;
  class?: string;
  onClick: () => void;
}

export function IconButton({ name, label, class: more = "", onClick }: ButtonProps) {
  return (
    <button type="button" class={`icon-button ${more}`} aria-label={label} title={label} onClick={onClick}>
      <Icon name={name} />
    </button>
  );
}
