// Modal dialog. It is open as long as it is rendered.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { IconButton } from "./icon";

interface Props {
  id: string;
  title: string;
  onClose: () => void;
  children: ComponentChildren;
}

export function Dialog({ id, title, onClose, children }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const element = dialog.current;
    const menu = document.activeElement?.closest(".menu")?.querySelector("summary");
    element?.showModal();
    return () => {
      // Closing gives the focus back, but cannot reach the item of a menu that has closed.
      element?.close();
      menu?.focus();
    };
  }, []);
  return (
    <dialog ref={dialog} class={id} aria-label={title} data-testid={id} onClose={onClose}>
      <h2>{title}</h2>
      {children}
      <IconButton name="close" label="Close" onClick={onClose} />
    </dialog>
  );
}
