// Loop for all streams from the coordinator.

import { Code, ConnectError } from "@connectrpc/connect";
import { Backoff, DONE, type Stop, poll } from "./poll";
import { refusalOf } from "./refusal";

/** A coordinator sends a message at least every ten seconds. */
const SILENCE_MS = 25_000;
const FIRST_PAUSE_MS = 500;
const LONGEST_PAUSE_MS = 5_000;

/** State of the connection to the coordinator. */
export interface Connection {
  /** Time by which a busy cluster delays updates. */
  delayMs?: number;
  /** With "refused", the coordinator is reachable, and another attempt would not change its answer. */
  state: "connecting" | "connected" | "lost" | "refused";
  /** Time of the next attempt. */
  retryAtMs?: number;
  /** Reason of a reachable coordinator for a temporary refusal. */
  refusal?: string;
}

export interface Stream<Message> {
  open: (signal: AbortSignal) => AsyncIterable<Message>;
  /** Throws to have the stream opened again. */
  onMessage: (message: Message) => void;
  /** Another attempt follows. */
  onLost: (connection: Connection) => void;
  /** No attempt follows. */
  onRefused: (reason: string) => void;
  /** Time without a message after which the stream is lost. A connection can hang without an error. */
  silenceMs?: number;
}

/** Keeps a stream open until it is refused or stopped. No callback follows the stop. */
export function keepOpen<Message>(stream: Stream<Message>): Stop {
  const backoff = new Backoff(FIRST_PAUSE_MS, LONGEST_PAUSE_MS);
  return poll(async (stopped) => {
    const error = await read(stream, backoff, stopped).catch(ConnectError.from);
    if (stopped.aborted) return DONE;
    const isRetried = error?.code === Code.ResourceExhausted;
    const reason = error && !isRetried ? refusalOf(error) : undefined;
    if (reason !== undefined) {
      stream.onRefused(reason);
      return DONE;
    }
    const pauseMs = backoff.next();
    const refusal = isRetried && error.rawMessage;
    stream.onLost({ state: "lost", retryAtMs: Date.now() + pauseMs, ...(refusal && { refusal }) });
    return pauseMs;
  });
}

/** Opens the stream once, and reads it to its end. */
async function read<Message>(stream: Stream<Message>, backoff: Backoff, stopped: AbortSignal): Promise<undefined> {
  const { open, onMessage, silenceMs = SILENCE_MS } = stream;
  const request = new AbortController();
  const { signal } = request;
  const close = () => request.abort();
  stopped.addEventListener("abort", close, { signal });
  // A page in the back/forward cache runs no timer, and would keep one of the browser's six connections.
  addEventListener("pagehide", close, { signal });
  let silence = setTimeout(close, silenceMs);
  try {
    for await (const message of open(signal)) {
      if (signal.aborted) break;
      clearTimeout(silence);
      silence = setTimeout(close, silenceMs);
      backoff.reset();
      onMessage(message);
    }
  } finally {
    clearTimeout(silence);
    close();
  }
}
