// Panel of a shared link that tells what stands behind its views: bots, corrections, and the recount of the events.

import { useEffect, useState } from "preact/hooks";
import { poll } from "../live/poll";
import { authorization } from "../live/token";
import { useToday } from "../state/hooks";
import { rangeOf } from "../state/ranges";
import { counted, exact } from "../text/format";

const POLL_MS = 60_000;

interface Counts {
  views: number;
  botRequests: number | null;
  hiddenViews: number;
  verification: "equal" | "differs" | "off" | "unknown";
  verifiedViews: number;
  complete: boolean;
}

/** `isNarrowed` is true if the reader sees less than the link has. */
export function Basis({ range, isNarrowed }: { range: string; isNarrowed: boolean }) {
  const { from, to, words } = rangeOf(range, useToday());
  const period = String(new URLSearchParams({ from, to }));
  const [loaded, setLoaded] = useState<{ period: string; counts: Counts | undefined }>();
  useEffect(() => {
    async function renew(signal: AbortSignal) {
      const reply = await fetch(`basis?${period}`, { headers: authorization(), signal }).catch(() => undefined);
      const counts = reply?.ok ? ((await reply.json().catch(() => undefined)) as Counts | undefined) : undefined;
      if (!signal.aborted) setLoaded({ period, counts });
      return POLL_MS;
    }
    return poll(renew, { onlyVisible: true });
  }, [period]);
  if (loaded?.period !== period) return null;
  return (
    <section class="panel basis" aria-labelledby="basis" data-testid="basis">
      <h2 id="basis">Behind the views, {words}</h2>
      <ul>
        {(loaded.counts ? sentences(loaded.counts, isNarrowed) : ["These numbers cannot be read now."]).map(
          (sentence) => (
            <li key={sentence}>{sentence}</li>
          ),
        )}
      </ul>
    </section>
  );
}

function sentences(counts: Counts, isNarrowed: boolean): string[] {
  const { views, botRequests, hiddenViews, complete } = counts;
  return [
    `${isNarrowed ? "Without your own choice of sites and filters, this" : "This"} report has ${counted(views, "views")}.`,
    botRequests === null ? "" : `It leaves out ${counted(botRequests, "requests")} of bots.`,
    hiddenViews > 0
      ? `Corrections by the publisher leave out ${counted(hiddenViews, "views")}.`
      : "No correction leaves out a view.",
    recount(counts),
    complete ? "" : "A part of the data is missing, so these numbers may be too low.",
  ].filter(Boolean);
}

function recount({ verification, views, verifiedViews }: Counts): string {
  if (verification === "off") return "The recount of stored events is turned off.";
  if (verification === "unknown") return "The result of the recount of stored events is not known at the moment.";
  if (verification === "differs")
    return "A recount of stored events has found a difference. Ask the publisher about it.";
  if (views === 0) return "";
  if (verifiedViews >= views) return "All its views were recounted from the stored events, without a difference.";
  const rest = "are too new, or from before the servers last started.";
  return verifiedViews === 0
    ? `No recount is on record for its views. They ${rest}`
    : `${exact(verifiedViews)} of its views were recounted from the stored events, without a difference. The others ${rest}`;
}
