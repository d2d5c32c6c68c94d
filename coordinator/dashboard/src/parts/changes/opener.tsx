// Button that opens the dialog of a change.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "../dialog";
import { useFocusFallback } from "./focus";

interface Props {
  label: string;
  /** Heading of the dialog, if it says more than the button. */
  title?: string;
  class?: string;
  children: (close: () => void) => ComponentChildren;
}

export function Opener({ label, title = label, class: look = "quiet-button", children }: Props) {
  const [isOpen, setOpen] = useState(false);
  const button = useFocusFallback();
  const close = () => setOpen(false);
  return (
    <>
      <button
        ref={button}
        type="button"
        class={look}
        aria-haspopup="dialog"
        title={title}
        onClick={() => setOpen(true)}
      >
        {label}
      </button>
      {isOpen && (
        <Dialog id="change-dialog" title={title} onClose={close}>
          {children(close)}
        </Dialog>
      )}
    </>
  );
}
