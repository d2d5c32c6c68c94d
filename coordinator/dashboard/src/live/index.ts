// Live queries for views.
//
// Owns: the client, and the hook that provides answers to a view.
// Does not own: the stream (stream.ts).

import { createClient } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { Analytics } from "../gen/tidemark/v1/services_pb";
import { LiveQueries, keyOf } from "./stream";
import type { LiveState, Queries, Query } from "./stream";
import { withSession } from "./token";

export type { Answer, Cell } from "./change";
export type { Connection } from "./keep-open";
export { refusalOf } from "./refusal";
export type { LiveState, Query, Queries } from "./stream";

/** Address of the coordinator that served the page, with a slash at the end. A proxy can serve both below any path. */
export const SERVER = new URL(".", location.href).href;

/** Client for that coordinator. */
export const client = createClient(Analytics, createGrpcWebTransport({ baseUrl: SERVER, interceptors: [withSession] }));

/**
 * Returns answers to these queries, and keeps them up to date. Call it once per page, because all queries share one
 * stream. Answers to unchanged queries stay available while others load. An answer is the same object until it changes.
 */
export function useLive(queries: Queries, everyMs = 1_000): LiveState {
  const [state, setState] = useState<LiveState>({
    answers: {},
    queries: {},
    error: undefined,
    connection: { state: "connecting" },
  });
  const live = useRef<LiveQueries | undefined>(undefined);
  const last = useRef(queries);
  if (!isSame(last.current, queries)) last.current = queries;
  const current = last.current;
  useEffect(() => {
    const opened = new LiveQueries(client, setState, everyMs);
    live.current = opened;
    return () => opened.close();
  }, [everyMs]);
  useEffect(() => live.current?.setQueries(current), [current, everyMs]);
  return useMemo(() => only(state, current), [state, current]);
}

function isSame(a: Queries, b: Queries): boolean {
  const names = Object.keys(a);
  return names.length === Object.keys(b).length && names.every((name) => a[name] === b[name]);
}

/** Removes answers to earlier queries of the same name. */
function only(state: LiveState, queries: Queries): LiveState {
  if (state.queries === queries) return state;
  const current = Object.entries(state.answers).filter(([name]) => isEqual(state.queries[name], queries[name]));
  return { ...state, answers: Object.fromEntries(current) };
}

function isEqual(a: Query | undefined, b: Query | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && keyOf(a) === keyOf(b));
}
