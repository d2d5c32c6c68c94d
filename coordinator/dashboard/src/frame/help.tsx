// Dialog with the keyboard shortcuts.

import notices from "../gen/notices.txt?url";
import { Dialog } from "../parts/dialog";
import { SHORTCUTS } from "./views";

const KEYS = [
  ...SHORTCUTS.map(([key, , help]) => [key, help]),
  ["/", "Find a page, or paste its link"],
  ["↑ ↓ ← →", "Move within a list"],
  ["t", "Dark or light colours"],
  ["?", "This help"],
  ["Esc", "Leave the board, the search or this help"],
] as const;

export function Help({ onClose }: { onClose: () => void }) {
  return (
    <Dialog id="help" title="Keyboard shortcuts" onClose={onClose}>
      <dl class="keys" tabIndex={-1} autofocus>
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
      <a class="link-button" href={notices} target="_blank" rel="noreferrer">
        Open source licences
      </a>
    </Dialog>
  );
}
