// Stream of single events, which reconnects by itself.

import type { MessageInitShape } from "@bufbuild/protobuf";
import { ConnectError } from "@connectrpc/connect";
import { useEffect, useState } from "preact/hooks";
import type { EventsReply, EventsRequestSchema, StoredEvent } from "../../gen/tidemark/v1/stored_events_pb";
import { type Connection, client, refusalOf } from "../../live";
import { keepOpen } from "../../live/keep-open";
import type { Stop } from "../../live/poll";

export type EventsRequest = MessageInitShape<typeof EventsRequestSchema>;

/** Maximum number of events that a stream shows, and the size of a page of older ones. */
export const MAX_EVENTS = 500;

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
  /** Adds the next page. Set if a range with an end has older events. */
  loadOlder?: () => void;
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
    setState(EMPTY);
    if (request.to) return readPages(request, setState);
    return keepOpen({
      open: (signal) => client.followEvents(request, { signal }),
      onMessage: (reply) => setState((state) => withReply(state, reply)),
      onLost: (connection) => setState((state) => ({ ...state, connection })),
      onRefused: (error) => setState((state) => ({ ...state, error, connection: { state: "refused" } })),
    });
  }, [request]);
  return state;
}

/** Reads a range with an end, which has nothing to follow. */
function readPages(request: EventsRequest, onState: (state: EventStream) => void): Stop {
  const stop = new AbortController();
  const { signal } = stop;

  async function read(newer: EventStream, cursor: string): Promise<void> {
    let state = newer;
    let before = cursor;
    try {
      // A search that runs out of time has no events, but a cursor.
      do {
        const { events, missing, next } = await client.findEvents({ ...request, before }, { signal });
        const reasons = new Set([...state.missing, ...missing.map(({ reason }) => reason)]);
        state = { ...EMPTY, events: [...(state.events ?? []), ...events], missing: [...reasons] };
        before = next;
      } while (before !== "" && state.events?.length === (newer.events?.length ?? 0));
      const older = before !== "" && { loadOlder: () => void read(state, before) };
      if (!signal.aborted) onState({ ...state, ...older, connection: { state: "connected" } });
    } catch (failure) {
      const error = refusalOf(failure) ?? ConnectError.from(failure).rawMessage;
      if (!signal.aborted) onState({ ...EMPTY, error, connection: { state: "refused" } });
    }
  }

  void read(EMPTY, "");
  return () => stop.abort();
}

function withReply(state: EventStream, reply: EventsReply): EventStream {
  return {
    events: reply.events.length === 0 && state.events ? state.events : merge(reply.events, state.events ?? []),
    leftOut: state.leftOut + Number(reply.leftOut),
    missing:
      reply.events.length === 0 && reply.missing.length === 0
        ? state.missing
        : reply.missing.map(({ reason }) => reason),
    error: undefined,
    connection: { state: "connected" },
  };
}

/** Adds arrivals, the oldest of which comes first. After a reconnect, some of them are known. */
function merge(arrivals: readonly StoredEvent[], known: readonly StoredEvent[]): StoredEvent[] {
  const ids = new Set(known.map(({ id }) => id));
  return [...arrivals.filter(({ id }) => !ids.has(id)).reverse(), ...known].slice(0, MAX_EVENTS);
}
