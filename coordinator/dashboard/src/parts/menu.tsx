// Button that opens a short list of links or actions.

import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";

const MARGIN_PIXELS = 8;

interface Props {
  id: string;
  summary: ComponentChildren;
  /** Name of a button that has only an icon. */
  label?: string;
  /** True if the list contains the current view. */
  isCurrent?: boolean;
  onOpen?: (() => void) | undefined;
  children: ComponentChildren;
}

/** Closes on Escape, on a click outside, and on a click on one of its links or of its buttons with `data-closes`. */
export function Menu({ id, summary, label, isCurrent = false, onOpen, children }: Props) {
  const menu = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const element = menu.current;
    if (!element) return undefined;
    const clicked = (event: MouseEvent) => {
      if (!event.composedPath().includes(element)) element.open = false;
      else if ((event.target as Element).closest("a, [data-closes]")) close(element);
    };
    const pressed = ({ key }: KeyboardEvent) => {
      if (key === "Escape" && element.open) close(element);
    };
    // The menu closes before its item acts, so a dialog of the item gives the focus back to the menu's button.
    addEventListener("click", clicked, { capture: true });
    addEventListener("keydown", pressed);
    return () => {
      removeEventListener("click", clicked, { capture: true });
      removeEventListener("keydown", pressed);
    };
  }, []);
  return (
    <details
      class="menu"
      ref={menu}
      onKeyDown={moveFocus}
      onToggle={({ currentTarget }) => {
        keepOnScreen(currentTarget);
        if (currentTarget.open) onOpen?.();
      }}
    >
      <summary
        class={label === undefined ? "menu-text" : "icon-button"}
        data-testid={id}
        data-current={isCurrent}
        aria-label={label}
        title={label}
      >
        {summary}
      </summary>
      <div class="menu-list">{children}</div>
    </details>
  );
}

/** Lets the arrows up and down open the menu, and move through its items. */
function moveFocus(event: KeyboardEvent): void {
  if (event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
  event.preventDefault();
  const menu = event.currentTarget as HTMLDetailsElement;
  menu.open = true;
  const items = [...menu.querySelectorAll<HTMLElement>("a[href], button:enabled, input")];
  const at = items.indexOf(event.target as HTMLElement);
  items.at(event.key === "ArrowDown" ? (at + 1) % items.length : Math.max(at, 0) - 1)?.focus();
}

function close(menu: HTMLDetailsElement): void {
  menu.open = false;
  menu.querySelector("summary")?.focus();
}

/** A list ends where its button does, which on a phone may leave no room for its start. */
function keepOnScreen(menu: HTMLDetailsElement): void {
  const list = menu.lastElementChild as HTMLElement;
  list.style.right = `${Math.min(0, menu.getBoundingClientRect().right - list.offsetWidth - MARGIN_PIXELS)}px`;
}
