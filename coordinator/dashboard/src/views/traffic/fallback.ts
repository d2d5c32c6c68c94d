// The panel of sources shows linking sites if events have no source. Over many days that query is costly, so it waits until it is needed.

import { useEffect } from "preact/hooks";
import type { LiveState } from "../../live";
import { entries, text } from "../../answers/answer";

/** Reports if the panel's own answer lacks sources, whenever it arrives. */
export function useSourcesCheck({ answers }: LiveState, onLacking: (isLacking: boolean) => void): void {
  const answer = answers["panel.sources"];
  useEffect(() => {
    if (answer?.rows.length) onLacking(entries(answer).every((row) => text(row, "source") === ""));
  }, [answer]);
}
