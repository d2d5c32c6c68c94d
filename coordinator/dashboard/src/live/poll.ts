// Loop for all requests that are repeated.
//
// The requests of one loop never overlap.

export type Stop = () => void;

/** Sends a request, and handles its errors. Returns the pause before the next one in milliseconds, or `DONE`. */
type Attempt = (stopped: AbortSignal) => Promise<number | typeof DONE>;

export const DONE = "done";

interface Options {
  /** Pause before the first attempt. */
  delayMs?: number;
  /** True to delay an attempt for as long as the page is hidden. */
  onlyVisible?: boolean;
}

/** Repeats an attempt until it is done or stopped. */
export function poll(attempt: Attempt, { delayMs = 0, onlyVisible = false }: Options = {}): Stop {
  const stop = new AbortController();
  const { signal } = stop;
  let timer: ReturnType<typeof setTimeout> | undefined;

  async function run(): Promise<void> {
    if (signal.aborted) return;
    if (onlyVisible && document.hidden) {
      document.addEventListener("visibilitychange", run, { once: true, signal });
      return;
    }
    const pauseMs = await attempt(signal);
    if (pauseMs !== DONE && !signal.aborted) timer = setTimeout(run, pauseMs);
  }

  // Even a timer without a delay can take a second in a hidden page.
  if (delayMs === 0) queueMicrotask(run);
  else timer = setTimeout(run, delayMs);
  return () => {
    stop.abort();
    clearTimeout(timer);
  };
}

/** Pauses after failures, each twice as long as the last one. */
export class Backoff {
  private failures = 0;

  constructor(
    private readonly firstMs: number,
    private readonly longestMs: number,
  ) {}

  next(): number {
    return Math.min(this.firstMs * 2 ** this.failures++, this.longestMs);
  }

  reset(): void {
    this.failures = 0;
  }
}
