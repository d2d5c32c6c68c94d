// Button that opens a short list of links or actions.

import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";

interface Props {
  id: string;
  summary: ComponentChildren;
  /** Name of a button that has only an icon. */
  label?: string;
  /** True if the list contains the current view. */
  isCurrent?: boolean;
  children: ComponentChildren;
}

/** Closes on Escape, on a click outside, and on a click on one of its links. */
export function Menu({ id, summary, label, isCurrent = false, children }: Props) {
  const menu = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const element = menu.current;
    if (!element) return undefined;
    const clicked = (event: MouseEvent) => {
      if (!event.composedPath().includes(element) || event.target instanceof HTMLAnchorElement) element.open = false;
    };
    const pressed = ({ key }: KeyboardEvent) => {
      if (key !== "Escape" || !element.open) return;
      element.open = false;
      element.querySelector("summary")?.focus();
    };
    addEventListener("click", clicked);
    addEventListener("keydown", pressed);
    return () => {
      removeEventListener("click", clicked);
      removeEventListener("keydown", pressed);
    };
  }, []);
  return (
    <details class="menu" ref={menu}>
      <summary class={label === undefined ? "menu-text" : "icon-button"} data-testid={id} data-current={isCurrent} aria-label={label} title={label}>
        {summary}
      </summary>
      <div class="menu-list">{children}</div>
    </details>
  );
}
