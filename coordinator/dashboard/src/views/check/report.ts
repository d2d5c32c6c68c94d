// Reports of the check of a site, as the coordinator sends them. The stream reconnects by itself.
//
// Owns: the request, and the form of a report.
// Does not own: the judgement (the coordinator).

import { useEffect, useState } from "preact/hooks";
import { denialOf } from "../../live/refusal";
import { authorization } from "../../live/token";

/** A coordinator sends a report every few seconds. */
const SILENCE_TIMEOUT_MS = 30_000;
const RETRY_MS = 3_000;

export interface Finding {
  severity: "problem" | "notice";
  name: string;
  problem: string;
  remedy: string;
  examples: string[];
}

export interface EventRow {
  id: string;
  /** RFC 3339, with the offset of the site. */
  time: string;
  outcome: "view" | "event" | "request" | "refused";
  why: string;
  kind: string;
  url: string;
  visitor: string;
  visit: "starts" | "continues" | "";
  source: string;
  measures: string[];
  dimensions: Record<string, string>;
  values: Record<string, number>;
  ignoredDimensions: string[];
  ignoredValues: string[];
}

export interface PageRow {
  url: string;
  story: boolean;
  title: string;
  author: string;
  section: string;
  publishedAt: string;
  engagedMs: number | null;
  loadMs: number | null;
}

export interface Report {
  site: string;
  since: string;
  now: string;
  verdict: "ok" | "problems" | "incomplete" | "waiting";
  summary: string;
  findings: Finding[];
  counts: { views: number; otherEvents: number; requests: Record<string, number>; refused: number };
  sampled: boolean;
  pages: PageRow[];
  events: EventRow[];
}

/** Parameters of a check. Empty ones have their defaults. */
export type CheckRequest = Record<"site" | "url" | "since", string>;

/** The latest report; or the reason why there is none, because an old verdict must not look current. */
interface CheckState {
  report?: Report;
  error?: string;
}

export function useReport({ site, url, since }: CheckRequest): CheckState {
  const [state, setState] = useState<CheckState>({});
  useEffect(() => {
    const stopped = new AbortController();
    setState({});
    void follow({ site, url, since }, (state) => !stopped.signal.aborted && setState(state), stopped.signal);
    return () => stopped.abort();
  }, [site, url, since]);
  return state;
}

async function follow(request: CheckRequest, update: (state: CheckState) => void, stopped: AbortSignal): Promise<void> {
  while (!stopped.aborted) {
    const silence = new AbortController();
    let timer = setTimeout(() => silence.abort(), SILENCE_TIMEOUT_MS);
    addEventListener("pagehide", () => silence.abort(), { signal: silence.signal });
    let reason = "No connection to the server";
    try {
      const signal = AbortSignal.any([stopped, silence.signal]);
      const response = await fetch(`v1/check/follow?${new URLSearchParams(request)}`, {
        headers: authorization(),
        signal,
      });
      if (!response.ok) {
        const { field, message } = (await response.json()) as { field: string | null; message: string };
        reason = field === null ? denialOf(message) : `${field}: ${message}`;
        if (response.status < 500 && response.status !== 429) return update({ error: reason });
      } else if (response.body) {
        for await (const message of messagesOf(response.body)) {
          clearTimeout(timer);
          timer = setTimeout(() => silence.abort(), SILENCE_TIMEOUT_MS);
          if ("verdict" in message) update({ report: message });
          else reason = message.message;
        }
      }
    } catch {
      // The connection broke, or a proxy answered in its own way.
    } finally {
      clearTimeout(timer);
      silence.abort();
    }
    update({ error: `${reason}. Trying again …` });
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

/** Reads server-sent events. `EventSource` cannot tell why a request was refused. */
async function* messagesOf(body: NonNullable<Response["body"]>): AsyncIterable<Report | { message: string }> {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let unread = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (unread + chunk.value).split("\n");
    unread = lines.pop() ?? "";
    for (const line of lines) {
      if (line.startsWith("data: ")) yield JSON.parse(line.slice("data: ".length));
    }
  }
}
