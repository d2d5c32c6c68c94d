// Messages of a view about refused queries and incomplete answers.

import { useEffect } from "preact/hooks";
import type { Answers, Connection } from "../live";
import type { Address } from "../state/address";
import type { Navigate } from "../state/hooks";
import type { Schema } from "../state/schema";
import { PartialBanner } from "./facts";

/** Properties of each view. */
export interface ViewProps {
  address: Address;
  schema: Schema;
  /** All known sites. */
  sites: readonly string[];
  navigate: Navigate;
  onConnection: (connection: Connection) => void;
}

/** Reports the state of the connection to the frame of the page. */
export function useConnectionReport(connection: Connection, onConnection: ViewProps["onConnection"]): void {
  const { state, retryAtMs, refusal, delayMs } = connection;
  useEffect(() => onConnection(connection), [state, retryAtMs, refusal, delayMs]);
}

/** Message of the server about a question that it does not answer. */
export function Refusal({
  title = "There is no answer to this question.",
  reason,
}: {
  title?: string;
  reason: string;
}) {
  return (
    <div class="band" data-kind="error" role="alert" data-testid="error">
      <b>{title}</b>
      <span>{reason}</span>
    </div>
  );
}

export function Problems({
  error,
  notice,
  reported,
}: {
  error?: string | undefined;
  notice: string | undefined;
  reported: Answers;
}) {
  return (
    <div class="troubles">
      {notice !== undefined && (
        <p class="band" data-kind="note" data-testid="untold">
          {notice}
        </p>
      )}
      {error !== undefined && <Refusal reason={error} />}
      <PartialBanner answers={reported} />
    </div>
  );
}
