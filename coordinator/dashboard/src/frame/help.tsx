// Dialog with the keyboard shortcuts.

import { useEffect, useRef } from "preact/hooks";
import notices from "../gen/notices.txt?url";
import { SHORTCUTS } from "./views";

const KEYS = [
  ...SHORTCUTS.map(([key, , help]) => [key, help]),
  ["/", "Find a page, or paste its link"],
  ["↑ ↓ ← →", "Move within a list"],
  ["t", "Dark or light colours"],
  ["?", "This help"],
  ["Esc", "Leave the board, the search or this help"],
] as const;

export function Help({ isOpen, onClose }: { isOpen: boolean; onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    if (isOpen) dialog.current?.showModal();
    else dialog.current?.close();
  }, [isOpen]);
  return (
    <dialog ref={dialog} aria-labelledby="help-title" onClose={onClose}>
      <h2 id="help-title">Keyboard shortcuts</h2>
      <dl class="keys">
        {KEYS.map(([key, what]) => (
          <>
            <dt>
              <kbd>{key}</kbd>
            </dt>
            <dd>{what}</dd>
          </>
        ))}
      </dl>
      <h2>How to read the numbers</h2>
      <p class="muted">
        Views and visitors are people who looked at pages. Files, feeds, errors and bots are left out; “Bots” in the
        menu of readers shows what bots read.
      </p>
      <p class="muted">
        Usual is what the same time in the last eight weeks and chance explain. A story is compared with others at the
        same age.
      </p>
      <p class="muted">
        A visit ends when its reader does nothing for half an hour. The bounce rate is the share of visits with a single
        page.
      </p>
      <p class="muted">
        The dashed end of a line is still running. It shows the current pace, so the line does not drop whenever a new
        step begins.
      </p>
      <form method="dialog">
        <button type="submit" class="button">
          Close
        </button>{" "}
        <a class="button" href={notices} target="_blank" rel="noreferrer">
          Open source licences
        </a>
      </form>
    </dialog>
  );
}
