// Way to the search for pages from any view.

import type { Navigate } from "../state/hooks";

const LOAD_MS = 5_000;

/** Focuses the search field, and opens the Traffic view if the current one has none. */
export async function openSearch(navigate: Navigate): Promise<void> {
  const field = () => document.getElementById("search");
  if (!field()) navigate({ view: "traffic" });
  const deadline = performance.now() + LOAD_MS;
  while (!field() && performance.now() < deadline) await new Promise(requestAnimationFrame);
  field()?.focus();
}
