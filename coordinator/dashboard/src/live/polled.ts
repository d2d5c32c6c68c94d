// Answers to more queries than a screen can have. The page polls them beside its stream.

import { create } from "@bufbuild/protobuf";
import { ConnectError } from "@connectrpc/connect";
import { useEffect, useState } from "preact/hooks";
import { FailureSchema } from "../gen/tidemark/v1/query_pb";
import { type Answers, failedAnswer } from "./change";
import { askOnce } from "./index";
import { poll } from "./poll";
import type { Queries } from "./request";

/** A request may have 64, but each of its sites takes one of the coordinator's concurrent queries. */
const QUERIES_PER_REQUEST = 16;
const TIMEOUT_MS = 30_000;
const POLL_MS = 60_000;
const RETRY_MS = 5_000;
const NO_ANSWERS: Answers = {};

/** Returns answers to any number of queries, or undefined until all have arrived. A new `revision` asks again. */
export function usePolled(queries: Queries, revision: string): Answers | undefined {
  const key = revision + JSON.stringify(queries);
  const [polled, setPolled] = useState<{ key: string; answers: Answers }>();
  useEffect(() => {
    return poll(
      async (stopped) => {
        const answers = await askInBatches(queries, stopped);
        if (!stopped.aborted) setPolled({ key, answers });
        const missing = Object.values(answers).flatMap((answer) => answer?.facts?.missing ?? []);
        return missing.some(({ shards }) => shards > 0) ? RETRY_MS : POLL_MS;
      },
      { onlyVisible: true },
    );
  }, [key]);
  if (Object.keys(queries).length === 0) return NO_ANSWERS;
  return polled?.key === key ? polled.answers : undefined;
}

/** Sends one request at a time. If a request fails, all remaining queries fail with it. */
async function askInBatches(queries: Queries, stopped: AbortSignal): Promise<Answers> {
  const answers: Answers = {};
  const pending = Object.entries(queries);
  try {
    while (pending.length > 0 && !stopped.aborted)
      Object.assign(answers, await askOnce(Object.fromEntries(pending.splice(0, QUERIES_PER_REQUEST)), TIMEOUT_MS));
  } catch (error) {
    const failure = create(FailureSchema, { code: "unavailable", message: ConnectError.from(error).rawMessage });
    for (const name of Object.keys(queries)) answers[name] ??= failedAnswer(failure);
  }
  return answers;
}
