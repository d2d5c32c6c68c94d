// Asks an edge if it would accept the views of a site. The request counts nothing.

import { useEffect, useState } from "preact/hooks";
import { DONE, poll } from "../../live/poll";
import { EXAMPLE_SITE } from "./lines";

const TYPING_MS = 250;
const RETRY_MS = 1_500;
const TIMEOUT_MS = 5_000;

/** The page's security policy forbids requests to other origins, so an edge `elsewhere` is not asked. */
export type EdgeCheck = { state: "asking" | "elsewhere" | "absent" | "ready" } | { state: "refusing"; reason: string };

/** Repeats the check until the edge is ready, because the person may be setting it up. An empty site is not checked. */
export function useEdgeCheck(edge: string | undefined, site: string): EdgeCheck {
  const [last, setLast] = useState<{ edge: string; check: EdgeCheck }>();
  const canAsk = edge !== undefined && new URL(edge).origin === location.origin;
  useEffect(() => {
    if (!canAsk) return undefined;
    return poll(
      async (stopped) => {
        const check = await checkEdge(edge, site);
        if (!stopped.aborted) setLast({ edge, check });
        return check.state === "ready" ? DONE : RETRY_MS;
      },
      { delayMs: last ? TYPING_MS : 0 },
    );
  }, [edge, site]);
  if (!canAsk) return { state: "elsewhere" };
  return last?.edge === edge ? last.check : { state: "asking" };
}

async function checkEdge(edge: string, site: string): Promise<EdgeCheck> {
  try {
    // Readers have no session, so an edge behind a proxy's sign-in is of no use.
    const response = await fetch(`${edge}v1/check?${new URLSearchParams({ site: site || EXAMPLE_SITE })}`, {
      credentials: "omit",
      redirect: "error",
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    const { refusal } = (await response.json()) as { refusal?: { code: string; message: string } | null };
    // A coordinator has a route of the same name, without this field.
    if (refusal === undefined) return { state: "absent" };
    if (refusal === null || site === "") return { state: "ready" };
    const reason =
      refusal.code === "unknown_site"
        ? `The edge does not count ${site} yet. If the site was just added, wait a few seconds. Otherwise correct the name, or have an owner add it in Settings.`
        : `The edge refuses views of ${site}: ${refusal.message}`;
    return { state: "refusing", reason };
  } catch {
    return { state: "absent" };
  }
}
