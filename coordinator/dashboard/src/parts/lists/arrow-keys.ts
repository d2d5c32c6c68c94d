// Makes a list or table one tab stop: up and down move between its rows, left and right within a row.

import { useCallback, useLayoutEffect, useRef } from "preact/hooks";

/** Returns the properties for the element around the rows. */
export function useArrowKeys() {
  const list = useRef<HTMLElement | null>(null);
  const stop = useRef<HTMLElement | undefined>(undefined);
  const hadFocus = stop.current !== undefined && stop.current === document.activeElement;
  useLayoutEffect(() => {
    const current = list.current && markStop(list.current, stop.current);
    // A live list moves and removes rows, which takes the focus from them.
    if (hadFocus && document.activeElement === document.body) current?.focus({ preventScroll: true });
  });
  return {
    ref: useCallback((element: HTMLElement | null) => {
      list.current = element;
    }, []),
    onFocusIn: ({ target }: FocusEvent) => {
      if (list.current && target instanceof HTMLElement) stop.current = markStop(list.current, target);
    },
    onKeyDown: (event: KeyboardEvent) => {
      if (!list.current || event.altKey || event.ctrlKey || event.metaKey) return;
      const next = neighbour(list.current, event.target as HTMLElement, event.key);
      if (!next) return;
      event.preventDefault();
      next.focus();
    },
  };
}

function controls(parent: Element): HTMLElement[] {
  return [...parent.querySelectorAll<HTMLElement>("a[href], button:enabled")];
}

/**
 * Leaves only one control in the tab order, and returns it: the wanted one, or else that of the first row below the
 * headings.
 */
function markStop(list: HTMLElement, wanted: HTMLElement | undefined): HTMLElement | undefined {
  const all = controls(list);
  const stop = all.find((control) => control === wanted) ?? all.find((control) => !control.matches(".sort")) ?? all[0];
  for (const control of all) control.tabIndex = control === stop ? 0 : -1;
  return stop;
}

function neighbour(list: HTMLElement, from: HTMLElement, key: string): HTMLElement | undefined {
  const rows = [...list.querySelectorAll("tr, li")]
    .map((row) => controls(row).filter((control) => control.offsetParent !== null))
    .filter((row) => row.length > 0);
  const at = rows.findIndex((row) => row.includes(from));
  const row = rows[at] ?? [];
  const column = row.indexOf(from);
  return {
    ArrowDown: rows[at + 1]?.[0],
    ArrowUp: rows[at - 1]?.[0],
    ArrowRight: row[column + 1],
    ArrowLeft: row[column - 1],
    Home: rows[0]?.[0],
    End: rows.at(-1)?.[0],
  }[key];
}
