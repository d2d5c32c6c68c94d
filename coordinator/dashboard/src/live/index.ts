// Live queries for views.

import { createClient } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { useEffect, useState } from "preact/hooks";
import { Screens } from "../gen/tidemark/v1/screen_pb";
import { Analytics } from "../gen/tidemark/v1/services_pb";
import { type Answers, answerOf, failedAnswer } from "./change";
import { type Queries, toSubscriptions } from "./request";
import { CONNECTING, LiveQueries } from "./stream";
import { withSession } from "./token";

export type { Answer, Answers, Cell } from "./change";
export type { Connection } from "./keep-open";
export { refusalOf } from "./refusal";
export type { Filter, Query, Queries } from "./request";

/** Address of the coordinator that served the page, with a slash at the end. A proxy can serve both below any path. */
export const SERVER = new URL(".", location.href).href;

const transport = createGrpcWebTransport({ baseUrl: SERVER, interceptors: [withSession] });

/** Client for that coordinator. */
export const client = createClient(Analytics, transport);

/** Returns answers to these queries from one request. */
export async function askOnce(queries: Queries, timeoutMs: number): Promise<Answers> {
  const asked = toSubscriptions(queries);
  const { outcomes } = await createClient(Screens, transport).ask(
    { queries: asked.map(({ query }) => query) },
    { timeoutMs },
  );
  const answers = outcomes.map(({ answer, failure }) => (answer ? answerOf(answer) : failure && failedAnswer(failure)));
  return Object.fromEntries(asked.map(({ name }, at) => [name, answers[at]]));
}

/**
 * Returns answers to these queries, and keeps them up to date. Call it once per page, because all queries share one
 * stream. Answers to unchanged queries stay available while others load. An answer is the same object until it changes.
 */
export function useLive(queries: Queries, everyMs = 1_000) {
  const [{ outcomes, error, connection }, setState] = useState(CONNECTING);
  const [live] = useState(() => new LiveQueries(client, setState));
  const asked = toSubscriptions(queries, everyMs);
  useEffect(() => () => live.close(), []);
  useEffect(() => live.replace(asked), [asked.map(({ key }) => key).join(), everyMs]);
  const answers: Answers = Object.fromEntries(asked.map(({ name, key }) => [name, outcomes.get(key)?.answer]));
  return {
    answers,
    isLoaded: asked.every(({ key, query }) => query.isLate || outcomes.has(key)),
    /** Message about an invalid or forbidden query, with the remedy. */
    error: error ?? asked.map(({ key }) => outcomes.get(key)?.refusal).find(Boolean),
    connection: {
      ...connection,
      delayMs: Math.max(0, ...Object.values(answers).map((answer) => answer?.facts?.delayMs ?? 0)),
    },
  };
}
