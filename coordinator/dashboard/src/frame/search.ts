// Way to the search for pages from any view.

import type { Navigate } from "../state/hooks";

const LOAD_MS = 5_000;

function searchField() {
  return document.querySelector<HTMLInputElement>("#search");
}

/** Focuses the search field, and opens the Traffic view if the current one has none. */
export async function openSearch(navigate: Navigate): Promise<void> {
  if (searchField()) return searchField()?.focus();
  // An invisible field takes the keys until the view has loaded. They would be lost, or act as shortcuts.
  const early = Object.assign(document.createElement("input"), { className: "hidden", ariaLabel: "Find a page" });
  let enter: KeyboardEvent | undefined;
  early.onkeydown = (event) => {
    if (event.key === "Enter") enter = new KeyboardEvent("keydown", event);
  };
  document.body.prepend(early);
  early.focus();
  navigate({ view: "traffic" });
  const deadline = performance.now() + LOAD_MS;
  while (!searchField() && performance.now() < deadline) await new Promise(requestAnimationFrame);
  const field = searchField();
  field?.focus();
  early.remove();
  if (!field || early.value === "") return;
  field.value = early.value;
  field.dispatchEvent(new Event("input"));
  if (enter) field.dispatchEvent(enter);
}
