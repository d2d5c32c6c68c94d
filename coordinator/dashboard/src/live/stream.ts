// Shared stream for all live queries of a page.
//
// Owns: the current answers, and their resume tokens.
// Does not own: applying changes (change.ts), reconnecting (keep-open.ts), the queries (the views).
//
// Browsers open at most six connections to a host, so a page has only one stream. When the queries change, the stream
// is opened again. Unchanged queries resume, and their answers stay on the screen until newer ones arrive.

import { create, toBinary } from "@bufbuild/protobuf";
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import { QuerySchema } from "../gen/tidemark/v1/query_pb";
import type { Update } from "../gen/tidemark/v1/live_pb";
import type { Analytics } from "../gen/tidemark/v1/services_pb";
import { answerOf, applyChange } from "./change";
import type { Answer } from "./change";
import { type Connection, keepOpen } from "./keep-open";
import type { Stop } from "./poll";

export type Query = MessageInitShape<typeof QuerySchema>;
export type Queries = Record<string, Query>;

/** Answers and connection state of a page. */
export interface LiveState {
  answers: Record<string, Answer | undefined>;
  /** Queries that the answers belong to. */
  queries: Queries;
  /** Message about an invalid or forbidden query, with the remedy. */
  error: string | undefined;
  connection: Connection;
}

/** Longest overlap of two streams. The browser may have no connection left for the second. */
const HANDOVER_MS = 500;
/** Time after which a hidden page closes its connection. */
const HIDDEN_MS = 60_000;

interface CachedAnswer {
  answer: Answer | undefined;
  resume: string;
}

export class LiveQueries {
  private readonly cache = new Map<string, CachedAnswer>();
  private queries: [name: string, key: string, query: Query][] = [];
  private stopStream: Stop | undefined;
  /** A stream stays open until its successor has subscribed, or the coordinator would drop the answers in progress. */
  private stopReplaced: Stop | undefined;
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
    // A page that returns from the back/forward cache then resumes at once, and shows no outage.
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
    this.stopStream?.();
    this.stopReplaced?.();
  }

  private open(awaitsAnswers = false): void {
    this.stopReplaced?.();
    this.stopReplaced = this.stopStream;
    if (awaitsAnswers && this.stopReplaced) setTimeout(this.stopReplaced, HANDOVER_MS);
    else this.stop();
    if (this.queries.length > 0 && !this.isHidden) this.stopStream = this.subscribe();
  }

  private subscribe(): Stop {
    // Equal queries share an answer, to which each change must be applied once.
    const queries = this.queries.filter(([, key], at, all) => all.findIndex(([, other]) => other === key) === at);
    const stop: Stop = keepOpen({
      open: (signal) => {
        const subscriptions = queries.map(([, key, query]) => ({
          query,
          everyMs: this.everyMs,
          resume: this.cache.get(key)?.resume ?? "",
        }));
        return this.client.subscribe({ subscriptions }, { signal });
      },
      onMessage: (update) => {
        if (isReplaced()) return;
        this.stopReplaced?.();
        this.applyUpdate(queries[update.subscription]?.[1], update);
      },
      onLost: (connection) => {
        if (!isReplaced()) this.update({ connection });
      },
      onRefused: (error) => {
        if (!isReplaced()) this.update({ error, connection: { state: "refused" } });
      },
    });
    const isReplaced = () => stop !== this.stopStream;
    return stop;
  }

  /** Throws if the update does not fit the current answer. The query then starts again. */
  private applyUpdate(key: string | undefined, update: Update): void {
    if (key === undefined) return;
    const { kind, resume } = update;
    if (kind.case === "answer") {
      this.cache.set(key, { answer: answerOf(kind.value), resume });
    } else if (kind.case === "change") {
      const before = this.cache.get(key)?.answer;
      const answer = before && applyChange(before, kind.value);
      if (!answer) {
        this.cache.delete(key);
        throw new Error("a change does not fit its answer");
      }
      this.cache.set(key, { answer, resume });
    }
    this.update({ connection: { state: "connected" }, error: undefined });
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
