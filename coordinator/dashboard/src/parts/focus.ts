// Place of the keyboard's focus after a control has removed itself.

/** Moves the focus to the button for a new filter, or in a view without one to the start of the filters. */
export function focusFilters(): void {
  (document.getElementById("filter") ?? document.getElementById("main"))?.focus({ preventScroll: true });
}
