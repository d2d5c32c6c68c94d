// Banner that shows while the coordinator is unreachable, with the time of the next attempt.

import { useEffect, useState } from "preact/hooks";
import type { Connection } from "../live";

export function ConnectionBanner({ connection }: { connection: Connection }) {
  const { state, retryAtMs, refusal } = connection;
  const [, setTurn] = useState(0);
  const isLost = state === "lost";
  useEffect(() => {
    if (!isLost) return undefined;
    const timer = setInterval(() => setTurn((turn) => turn + 1), 500);
    return () => clearInterval(timer);
  }, [isLost]);
  const left = retryAtMs === undefined ? 0 : Math.ceil((retryAtMs - Date.now()) / 1_000);
  return (
    <div role="status" aria-live="polite">
      {isLost && (
        <div class="band" data-kind="away" data-testid="away">
          <b>{refusal === undefined ? "No connection to the server." : "The server does not answer for now."}</b>
          <span>{refusal ?? "These are the last known numbers."}</span>
          {/* Hidden from screen readers, because it changes every second. */}
          <span class="muted" aria-hidden="true">
            {left > 0 ? `Next attempt in ${left} s` : "Reconnecting …"}
          </span>
        </div>
      )}
    </div>
  );
}
