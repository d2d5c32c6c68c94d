// Stream of single events, which reconnects by itself.
//
// Owns: the shown events, and the state of the stream.
// Does not own: their look (index.tsx).

import type { MessageInitShape } from "@bufbuild/protobuf";
import { useEffect, useState } from "preact/hooks";
import type { EventsRequestSchema, StoredEvent } from "../../gen/tidemark/v1/stored_events_pb";
import { type Connection, client, refusalOf } from "../../live";

export type EventsRequest = MessageInitShape<typeof EventsRequestSchema>;

/** Maximum number of shown events. */
const MAX_EVENTS = 500;
/** Time without a message after which the stream is closed. A coordinator sends one at least every ten seconds. */
const SILENCE_TIMEOUT_MS = 25_000;
const FIRST_PAUSE_MS = 500;
const LONGEST_PAUSE_MS = 5_000;

export interface EventStream {
  /** The newest arrivals first; undefined until the first answer. */
  events: readonly StoredEvent[] | undefined;
  /** Number of matching events that were too many to be sent. */
  leftOut: number;
  /** Reasons for missing events. */
  missing: readonly string[];
  /** Message about an invalid or forbidden request, with the remedy. */
  error: string | undefined;
  connection: Connection;
}

const EMPTY: EventStream = {
  events: undefined,
  leftOut: 0,
  missing: [],
  error: undefined,
  connection: { state: "connecting" },
};

/** Follows the events of a request. The stream starts again when the request changes. */
export function useEvents(request: EventsRequest): EventStream {
  const [state, setState] = useState(EMPTY);
  useEffect(() => {
    const stopped = new AbortController();
    setState(EMPTY);
    void follow(request, (change) => !stopped.signal.aborted && setState(change), stopped.signal);
    return () => stopped.abort();
  }, [request]);
  return state;
}

async function follow(
  request: EventsRequest,
  update: (change: (state: EventStream) => EventStream) => void,
  stopped: AbortSignal,
): Promise<void> {
  let pause = FIRST_PAUSE_MS;
  while (!stopped.aborted) {
    const stream = new AbortController();
    const stop = () => stream.abort();
    stopped.addEventListener("abort", stop);
    addEventListener("pagehide", stop);
    let silence = setTimeout(stop, SILENCE_TIMEOUT_MS);
    try {
      for await (const reply of client.followEvents(request, { signal: stream.signal })) {
        clearTimeout(silence);
        silence = setTimeout(stop, SILENCE_TIMEOUT_MS);
        pause = FIRST_PAUSE_MS;
        update((state) => ({
          events: reply.events.length === 0 && state.events ? state.events : merge(reply.events, state.events ?? []),
          leftOut: state.leftOut + Number(reply.leftOut),
          missing:
            reply.events.length === 0 && reply.missing.length === 0
              ? state.missing
              : reply.missing.map(({ reason }) => reason),
          error: undefined,
          connection: { state: "connected" },
        }));
      }
    } catch (error) {
      const refusal = refusalOf(error);
      if (refusal !== undefined && !stopped.aborted) {
        update((state) => ({ ...state, error: refusal, connection: { state: "refused" } }));
        return;
      }
    } finally {
      clearTimeout(silence);
      stopped.removeEventListener("abort", stop);
      removeEventListener("pagehide", stop);
      stream.abort();
    }
    if (stopped.aborted) return;
    const retryAtMs = Date.now() + pause;
    update((state) => ({ ...state, connection: { state: "lost", retryAtMs } }));
    await new Promise((resolve) => setTimeout(resolve, pause));
    pause = Math.min(pause * 2, LONGEST_PAUSE_MS);
  }
}

/** Adds arrivals, the oldest of which comes first. After a reconnect, some of them are known. */
function merge(arrivals: readonly StoredEvent[], known: readonly StoredEvent[]): StoredEvent[] {
  const ids = new Set(known.map(({ id }) => id));
  return [...arrivals.filter(({ id }) => !ids.has(id)).reverse(), ...known].slice(0, MAX_EVENTS);
}
