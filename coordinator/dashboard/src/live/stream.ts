// Shared stream for all live queries of a page.
//
// Owns: the current answers, their resume tokens, and reconnecting the stream.
// Does not own: applying changes (change.ts), the queries (the views).
//
// Browsers open at most six connections to a host, so a page has only one stream. When the queries change, the stream
// is opened again.
// Unchanged queries resume, and their answers stay on the screen until newer ones arrive.

import { create, toBinary } from "@bufbuild/protobuf";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import type { Client } from "@connectrpc/connect";
import { QuerySchema } from "../gen/tidemark/v1/query_pb";
import type { Update } from "../gen/tidemark/v1/live_pb";
import type { Analytics } from "../gen/tidemark/v1/services_pb";
import { answerOf, applyChange } from "./change";
import type { Answer } from "./change";
import { refusalOf } from "./refusal";

export type Query = MessageInitShape<typeof QuerySchema>;
export type Queries = Record<string, Query>;

/** State of the connection to the coordinator. */
export interface Connection {
  /** With "refused", the coordinator is reachable, and another attempt would not change its answer. */
  state: "connecting" | "connected" | "lost" | "refused";
  /** Time of the next attempt. */
  retryAtMs?: number;
  /** Reason of a reachable coordinator for a temporary refusal. */
  refusal?: string;
}

/** Answers and connection state of a page. */
export interface LiveState {
  answers: Record<string, Answer | undefined>;
  /** Queries that the answers belong to. */
  queries: Queries;
  /** Message about an invalid or forbidden query, with the remedy. */
  error: string | undefined;
  connection: Connection;
}

/** Time without an update after which the stream is closed. A coordinator sends one at least every ten seconds. */
const SILENCE_TIMEOUT_MS = 25_000;
/** Longest overlap of two streams. The browser may have no connection left for the second. */
const HANDOVER_MS = 500;
const FIRST_PAUSE_MS = 500;
const LONGEST_PAUSE_MS = 5_000;
/** Time after which a hidden page closes its connection. */
const HIDDEN_MS = 60_000;

/** Reason for the end of a stream. */
interface StreamEnd {
  /** Permanent error. */
  error?: string;
  /** Temporary refusal. */
  refusal?: string;
}

interface CachedAnswer {
  answer: Answer | undefined;
  resume: string;
}

export class LiveQueries {
  private readonly cache = new Map<string, CachedAnswer>();
  private queries: [name: string, key: string, query: Query][] = [];
  private stream: AbortController | undefined;
  /**
   * Earlier stream, which stays open until its successor has subscribed. Otherwise the coordinator would drop the
   * answers in progress.
   */
  private replaced: AbortController | undefined;
  private state: LiveState = { answers: {}, queries: {}, error: undefined, connection: { state: "connecting" } };
  private isHidden = false;
  private hiding: ReturnType<typeof setTimeout> | undefined;
  private reporting: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly client: Pick<Client<typeof Analytics>, "subscribe">,
    private readonly onState: (state: LiveState) => void,
    private readonly everyMs: number,
  ) {
    document.addEventListener("visibilitychange", this.onVisibility);
    // A page in the back/forward cache runs no timer, and would keep one of the six connections.
    addEventListener("pagehide", this.pause);
  }

  /** Replaces the queries. */
  setQueries(requested: Queries): void {
    const queries = Object.entries(requested).map(([name, query]): [string, string, Query] => [
      name,
      keyOf(query),
      query,
    ]);
    if (
      queries.length === this.queries.length &&
      queries.every(([name, key], at) => this.queries[at]?.[0] === name && this.queries[at]?.[1] === key)
    ) {
      this.update({ queries: requested });
      return;
    }
    const keys = new Set(queries.map(([, key]) => key));
    const awaitsAnswers =
      this.state.connection.state === "connected" &&
      this.queries.some(([, key]) => keys.has(key) && !this.cache.has(key));
    this.queries = queries;
    for (const key of [...this.cache.keys()]) if (!keys.has(key)) this.cache.delete(key);
    this.update({ error: undefined, queries: requested });
    this.open(awaitsAnswers);
  }

  close(): void {
    document.removeEventListener("visibilitychange", this.onVisibility);
    removeEventListener("pagehide", this.pause);
    clearTimeout(this.hiding);
    clearTimeout(this.reporting);
    this.stop();
    this.queries = [];
  }

  private readonly onVisibility = (): void => {
    clearTimeout(this.hiding);
    if (document.hidden) {
      this.hiding = setTimeout(this.pause, HIDDEN_MS);
    } else if (this.isHidden) {
      this.isHidden = false;
      this.open();
    }
  };

  private readonly pause = (): void => {
    this.isHidden = true;
    this.stop();
  };

  private stop(): void {
    this.stream?.abort();
    this.replaced?.abort();
  }

  private open(awaitsAnswers = false): void {
    this.replaced?.abort();
    this.replaced = this.stream;
    if (awaitsAnswers) setTimeout((replaced?: AbortController) => replaced?.abort(), HANDOVER_MS, this.replaced);
    else this.stop();
    if (this.queries.length === 0 || this.isHidden) return;
    this.stream = new AbortController();
    void this.run(this.stream.signal);
  }

  /** Keeps a stream open until it is stopped. */
  private async run(stopped: AbortSignal): Promise<void> {
    let pauseMs = FIRST_PAUSE_MS;
    while (!stopped.aborted) {
      const end = await this.readStream(stopped, () => (pauseMs = FIRST_PAUSE_MS));
      if (stopped.aborted || stopped !== this.stream?.signal) return;
      if (end.error !== undefined) {
        this.update({ error: end.error, connection: { state: "refused" } });
        return;
      }
      this.update({
        connection: { state: "lost", retryAtMs: Date.now() + pauseMs, ...(end.refusal && { refusal: end.refusal }) },
      });
      await sleep(pauseMs, stopped);
      pauseMs = Math.min(pauseMs * 2, LONGEST_PAUSE_MS);
    }
  }

  /** Reads one stream to its end. */
  private async readStream(stopped: AbortSignal, onUpdate: () => void): Promise<StreamEnd> {
    // Equal queries share an answer, to which each change must be applied once.
    const queries = this.queries.filter(([, key], at, all) => all.findIndex(([, other]) => other === key) === at);
    const stream = new AbortController();
    const stop = () => stream.abort();
    stopped.addEventListener("abort", stop);
    let silence = setTimeout(stop, SILENCE_TIMEOUT_MS);
    try {
      const subscriptions = queries.map(([, key, query]) => ({
        query,
        everyMs: this.everyMs,
        resume: this.cache.get(key)?.resume ?? "",
      }));
      for await (const update of this.client.subscribe({ subscriptions }, { signal: stream.signal })) {
        clearTimeout(silence);
        silence = setTimeout(stop, SILENCE_TIMEOUT_MS);
        if (stopped !== this.stream?.signal) continue;
        this.replaced?.abort();
        onUpdate();
        if (!this.applyUpdate(queries[update.subscription]?.[1], update)) break;
      }
    } catch (error) {
      const refusal = refusalOf(error);
      if (refusal !== undefined) return { error: refusal };
      const { code, rawMessage } = ConnectError.from(error);
      if (code === Code.ResourceExhausted) return { refusal: rawMessage };
    } finally {
      clearTimeout(silence);
      stopped.removeEventListener("abort", stop);
      stream.abort();
    }
    return {};
  }

  /** Applies an update. Returns false if it does not fit the current answer; the query then has to start again. */
  private applyUpdate(key: string | undefined, update: Update): boolean {
    if (key === undefined) return true;
    const { kind, resume } = update;
    if (kind.case === "answer") {
      this.cache.set(key, { answer: answerOf(kind.value), resume });
    } else if (kind.case === "change") {
      const before = this.cache.get(key)?.answer;
      const answer = before && applyChange(before, kind.value);
      if (!answer) {
        this.cache.delete(key);
        return false;
      }
      this.cache.set(key, { answer, resume });
    }
    this.update({ connection: { state: "connected" }, error: undefined });
    return true;
  }

  private update(change: Partial<LiveState>): void {
    const answers: LiveState["answers"] = {};
    for (const [name, key] of this.queries) answers[name] = this.cache.get(key)?.answer;
    this.state = { ...this.state, ...change, answers };
    // Updates of several queries arrive together, and are shown together.
    this.reporting ??= setTimeout(() => {
      this.reporting = undefined;
      this.onState(this.state);
    });
  }
}

/** Returns the same key for equal queries. */
export function keyOf(query: Query): string {
  return toBinary(QuerySchema, create(QuerySchema, query)).join();
}

function sleep(ms: number, stopped: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      clearTimeout(timer);
      stopped.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, ms);
    stopped.addEventListener("abort", done);
  });
}
