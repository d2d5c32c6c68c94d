// Stream of flow reports, which reconnects by itself.

import type { Client } from "@connectrpc/connect";
import type { Analytics, Flow } from "../../gen/tidemark/v1/services_pb";
import { refusalOf } from "../../live/refusal";

const EVERY_MS = 1_000;
/** Time without a report after which the stream is closed, because a connection can hang without an error. */
const SILENCE_TIMEOUT_MS = 5_000;
const FIRST_PAUSE_MS = 250;
const LONGEST_PAUSE_MS = 5_000;

/** Callbacks for reports, for the loss of the connection, and for a refusal, after which nothing follows. */
export interface Listener {
  onFlow: (flow: Flow) => void;
  onLost: () => void;
  onRefused: (reason: string) => void;
}

/** Receives reports until it is stopped, or refused. */
export async function watchFlow(
  client: Pick<Client<typeof Analytics>, "watchFlow">,
  listener: Listener,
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
      for await (const flow of client.watchFlow({ everyMs: EVERY_MS }, { signal: stream.signal })) {
        clearTimeout(silence);
        silence = setTimeout(stop, SILENCE_TIMEOUT_MS);
        pause = FIRST_PAUSE_MS;
        listener.onFlow(flow);
      }
    } catch (error) {
      const refusal = refusalOf(error);
      if (refusal !== undefined && !stopped.aborted) {
        listener.onRefused(refusal);
        return;
      }
    } finally {
      clearTimeout(silence);
      stopped.removeEventListener("abort", stop);
      removeEventListener("pagehide", stop);
    }
    if (stopped.aborted) return;
    listener.onLost();
    await sleep(pause, stopped);
    pause = Math.min(pause * 2, LONGEST_PAUSE_MS);
  }
}

function sleep(ms: number, stopped: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    stopped.addEventListener(
      "abort",
      () => {
        clearTimeout(timer);
        resolve();
      },
      { once: true },
    );
  });
}
