// Hook for results of several queries that depend on each other, and so do not fit the stream of a view.

import { ConnectError } from "@connectrpc/connect";
import { useEffect, useState } from "preact/hooks";
import { Cause } from "../gen/tidemark/v1/query_pb";
import { client, refusalOf } from "../live";
import { cellsOf } from "../live/change";
import { Backoff, DONE, poll } from "../live/poll";
import { type Ask, IncompleteError, withRetries } from "./asking";

const FIRST_RETRY_MS = 1_000;
const LONGEST_RETRY_MS = 30_000;
const LOADING = {};

export interface Polled<T> {
  /** Last complete result. */
  value?: T | undefined;
  /** Reason why the last attempt failed, without a full stop. */
  problem?: string;
}

/** Calls `load` now and after each pause, while the page is visible. `key` identifies all inputs of `load`. */
export function usePolled<T>(load: (ask: Ask, now: number) => Promise<T>, key: string, pauseMs: number): Polled<T> {
  const [state, setState] = useState<Polled<T> & { key: string }>({ key });
  useEffect(() => {
    const backoff = new Backoff(FIRST_RETRY_MS, LONGEST_RETRY_MS);
    async function renew(stopped: AbortSignal) {
      try {
        const value = await load(askUntil(stopped), Date.now() / 1_000);
        if (stopped.aborted) return DONE;
        setState((before) =>
          before.key === key && before.value === value && before.problem === undefined ? before : { key, value },
        );
        backoff.reset();
        return pauseMs;
      } catch (error) {
        if (stopped.aborted) return DONE;
        const problem = problemOf(error);
        setState((before) => ({ key, value: before.key === key ? before.value : undefined, problem }));
        return isTemporary(error) ? backoff.next() : Math.max(pauseMs, LONGEST_RETRY_MS);
      }
    }
    return poll(renew, { onlyVisible: true });
  }, [key, pauseMs]);
  return state.key === key ? state : LOADING;
}

function askUntil(stopped: AbortSignal): Ask {
  return withRetries(async (query) => {
    const { columns, rows, facts } = await client.query(query, { signal: stopped });
    return { columns, rows: rows.map(cellsOf), facts };
  });
}

function isTemporary(error: unknown): boolean {
  return error instanceof IncompleteError
    ? error.completeness.isTemporary
    : error instanceof ConnectError && refusalOf(error) === undefined;
}

function problemOf(error: unknown): string {
  if (error instanceof IncompleteError && !error.completeness.isTemporary) {
    if (error.completeness.cause === Cause.WHOLE_DAYS_ONLY) return "The hours of these days are no longer stored";
  }
  if (error instanceof ConnectError) return refusalOf(error) ?? "The server does not answer at the moment";
  return error instanceof Error ? error.message : String(error);
}
