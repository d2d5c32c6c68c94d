// Reports of the check of a site, as the coordinator sends them. The stream reconnects by itself.

import { Code, ConnectError } from "@connectrpc/connect";
import { useEffect, useState } from "preact/hooks";
import { keepOpen } from "../../live/keep-open";
import { httpRefusalOf } from "../../live/refusal";
import { authorization } from "../../live/token";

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
    setState({});
    return keepOpen({
      open: (signal) => reports({ site, url, since }, signal),
      onMessage: (report) => setState({ report }),
      onLost: ({ refusal = "No connection to the server" }) => setState({ error: `${refusal}. Trying again …` }),
      onRefused: (error) => setState({ error }),
    });
  }, [site, url, since]);
  return state;
}

/** Requests the reports over HTTP. Throws a refusal as a stream of gRPC does. */
async function* reports(request: CheckRequest, signal: AbortSignal): AsyncIterable<Report> {
  const response = await fetch(`v1/check/follow?${new URLSearchParams(request)}`, { headers: authorization(), signal });
  if (!response.ok || !response.body) {
    const error = (await response.json()) as { field: string | null; message: string; cause?: string };
    const reason = error.field === null ? httpRefusalOf(response.status, error) : `${error.field}: ${error.message}`;
    const isTemporary = response.status >= 500 || response.status === 429;
    throw new ConnectError(reason, isTemporary ? Code.ResourceExhausted : Code.InvalidArgument);
  }
  for await (const message of messagesOf(response.body)) {
    if (!("verdict" in message)) throw new ConnectError(message.message, Code.ResourceExhausted);
    yield message;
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
