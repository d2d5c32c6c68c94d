// Messages of a view about refused queries and incomplete answers.

import { useEffect } from "preact/hooks";
import type { Connection, LiveState } from "../live";
import type { Address } from "../state/address";
import { lacksHours } from "../answers/completeness";
import { type Navigate, avoidOldHours } from "../state/hooks";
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
  const { state, retryAtMs, refusal } = connection;
  useEffect(() => onConnection(connection), [state, retryAtMs, refusal]);
}

/** Message of the server about a question that it does not answer. */
export function Refusal({ reason }: { reason: string }) {
  return (
    <div class="band" data-kind="error" role="alert" data-testid="error">
      <b>There is no answer to this question.</b>
      <span>{reason}</span>
    </div>
  );
}

export function Problems({ known, answers }: { known: LiveState; answers: LiveState["answers"] }) {
  const needsWholeDays = Object.values(known.answers).some(lacksHours);
  useEffect(() => {
    if (needsWholeDays) avoidOldHours();
  }, [needsWholeDays]);
  return (
    <div class="troubles">
      {known.error !== undefined && <Refusal reason={known.error} />}
      <PartialBanner answers={answers} />
    </div>
  );
}
