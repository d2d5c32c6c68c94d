// Shared stream for all live queries of a page.
//
// Browsers open at most six connections to a host, so a page has only one stream. When the queries change, the stream
// is opened again. Unchanged queries resume, and their answers stay on the screen until newer ones arrive.

import type { Client } from "@connectrpc/connect";
import type { Update } from "../gen/tidemark/v1/live_pb";
import type { Analytics } from "../gen/tidemark/v1/services_pb";
import { type Answer, answerOf, applyChange, failedAnswer } from "./change";
import { type Connection, keepOpen } from "./keep-open";
import type { Stop } from "./poll";
import type { Subscriptions } from "./request";

interface Outcome {
  answer?: Answer;
  /** Message about an invalid or forbidden query, with the remedy. */
  refusal?: string;
  resume?: string;
}

export interface StreamState {
  /** By the key of the subscription. */
  outcomes: ReadonlyMap<string, Outcome>;
  /** Message about a refusal of the whole request. */
  error: string | undefined;
  connection: Connection;
}

export const CONNECTING: StreamState = { outcomes: new Map(), error: undefined, connection: { state: "connecting" } };

const REFUSALS = ["invalid_argument", "permission_denied"];
/** Longest overlap of two streams. The browser may have no connection left for the second. */
const HANDOVER_MS = 500;
/** Time after which a hidden page closes its connection. */
const HIDDEN_MS = 60_000;

export class LiveQueries {
  private readonly cache = new Map<string, Outcome>();
  private subscriptions: Subscriptions = [];
  private stopStream: Stop | undefined;
  /** A stream stays open until its successor has subscribed, or the coordinator would drop the answers in progress. */
  private stopReplaced: Stop | undefined;
  private state = CONNECTING;
  private isHidden = false;
  private hiding: ReturnType<typeof setTimeout> | undefined;
  private reporting: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly client: Pick<Client<typeof Analytics>, "subscribe">,
    private readonly onState: (state: StreamState) => void,
  ) {
    document.addEventListener("visibilitychange", this.onVisibility);
    // A tab that opens in the background gets no event.
    this.onVisibility();
    // A page that returns from the back/forward cache then resumes at once, and shows no outage.
    addEventListener("pagehide", this.pause);
  }

  /** Replaces the queries. */
  replace(subscriptions: Subscriptions): void {
    const keys = new Set(subscriptions.map(({ key }) => key));
    const overlaps = this.state.connection.state === "connected" && this.subscriptions.some(({ key }) => keys.has(key));
    this.subscriptions = subscriptions;
    for (const key of [...this.cache.keys()]) if (!keys.has(key)) this.cache.delete(key);
    this.update({ error: undefined });
    this.open(overlaps);
  }

  close(): void {
    document.removeEventListener("visibilitychange", this.onVisibility);
    removeEventListener("pagehide", this.pause);
    clearTimeout(this.hiding);
    clearTimeout(this.reporting);
    this.stop();
    this.subscriptions = [];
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

  private open(overlaps = false): void {
    this.stopReplaced?.();
    this.stopReplaced = this.stopStream;
    if (overlaps && this.stopReplaced) setTimeout(this.stopReplaced, HANDOVER_MS);
    else this.stop();
    if (this.subscriptions.length > 0 && !this.isHidden) this.stopStream = this.subscribe();
  }

  private subscribe(): Stop {
    const asked = this.subscriptions;
    const stop: Stop = keepOpen({
      open: (signal) => {
        const subscriptions = asked.map((one) => ({ ...one, resume: this.cache.get(one.key)?.resume ?? "" }));
        return this.client.subscribe({ subscriptions, screen: true }, { signal });
      },
      onMessage: (update) => {
        if (isReplaced()) return;
        this.stopReplaced?.();
        this.applyUpdate(asked[update.subscription], update);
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
  private applyUpdate(asked: Subscriptions[number] | undefined, update: Update): void {
    if (!asked) return;
    const { key, query } = asked;
    const { kind, resume, failure, more } = update;
    if (failure) {
      const isRefused = REFUSALS.includes(failure.code) && !query.isOptional;
      this.cache.set(key, isRefused ? { refusal: failure.message } : { answer: failedAnswer(failure) });
    } else if (kind.case === "answer") {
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
    if (!more) this.update({ connection: { state: "connected" }, error: undefined });
  }

  private update(change: Partial<StreamState>): void {
    this.state = { ...this.state, ...change, outcomes: new Map(this.cache) };
    // Updates of several queries arrive together, and are shown together.
    this.reporting ??= setTimeout(() => {
      this.reporting = undefined;
      this.onState(this.state);
    });
  }
}
