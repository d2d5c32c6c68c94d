// Keeps the keyboard's place when a change removes the row of the focused button.

import { useLayoutEffect, useRef } from "preact/hooks";

/** Returns the ref for a control. If it disappears while its row has the focus, its section gets the focus. */
export function useFocusFallback<Control extends HTMLElement = HTMLButtonElement>() {
  const control = useRef<Control>(null);
  useLayoutEffect(() => {
    const row = control.current?.parentElement;
    const section = row?.closest<HTMLElement>("section, main");
    return () => {
      if (!section || !row?.contains(document.activeElement)) return;
      // The row is still there during this cleanup.
      queueMicrotask(() => {
        if (document.activeElement !== document.body) return;
        section.tabIndex = -1;
        section.focus({ preventScroll: true });
      });
    };
  }, []);
  return control;
}
