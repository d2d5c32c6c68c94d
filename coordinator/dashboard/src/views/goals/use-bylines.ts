// Cache of the bylines that a report shows.

import { useMemo, useRef } from "preact/hooks";
import type { Scope } from "../../queries";
import type { Ask } from "../../queries/asking";
import { type Polled, usePolled } from "../../queries/polled";
import { type Bylines, loadBylines } from "./bylines";

const LOOK_MS = 300;
/** Pages that are loaded together. The first rows get their headlines first, and a failure loses little. */
const ROUND = 200;

/** Returns the bylines of a list of pages that grows with new conversions. Only new pages need queries. */
export function useBylines(scope: Scope, urls: string[]): Polled<Bylines> {
  const key = `${scope.site} ${scope.range.from} ${scope.range.to}`;
  const cache = useMemo<{ bylines: Bylines }>(() => ({ bylines: new Map() }), [key]);
  const wanted = useRef(urls);
  wanted.current = urls;
  async function complete(ask: Ask, now: number): Promise<Bylines> {
    const listed = new Set(wanted.current);
    const missing = [...listed].filter((url) => !cache.bylines.has(url)).slice(0, ROUND);
    if (missing.length > 0)
      cache.bylines = new Map([
        ...[...cache.bylines].filter(([url]) => listed.has(url)),
        ...(await loadBylines(ask, scope, missing, now)),
      ]);
    return cache.bylines;
  }
  return usePolled(complete, key, LOOK_MS);
}
