// The coordinator's sentence about the cause of an unusual number. A click filters by the values that it names.

import type { ComponentChildren } from "preact";
import type { Why } from "../../gen/tidemark/v1/query_pb";
import type { Answer } from "../../live";
import type { Filters } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { valueName } from "../../text/names";
import { focusFilters } from "../focus";

export function readReason(answer: Answer | undefined): Why | undefined {
  return answer?.facts?.why[0];
}

/** Returns the sentence with its culprits marked, and the name of a country in place of its code. */
export function reasonText({ text, culprits }: Why): ComponentChildren[] {
  const parts: ComponentChildren[] = [];
  let rest = text;
  // The search begins at the end, because a short label can also be a part of the first words.
  for (const { dimension, value, label } of culprits.toReversed()) {
    const at = rest.lastIndexOf(label);
    if (at < 0) continue;
    const name = dimension === "country" && value !== "" ? valueName(dimension, value) : label;
    parts.unshift(<bdi>{name}</bdi>, rest.slice(at + label.length));
    rest = rest.slice(0, at);
  }
  return [rest, ...parts];
}

export function reasonFilters({ culprits }: Why): Filters {
  return Object.fromEntries(culprits.map(({ dimension, value }) => [dimension, [value]]));
}

export function Reason({ answer, navigate }: { answer: Answer | undefined; navigate: Navigate }) {
  const reason = readReason(answer);
  if (!reason) return null;
  return (
    <p class="reason" data-testid="reason" data-tone={reason.difference < 0 ? "bad" : "good"}>
      {reason.culprits.length === 0 ? (
        `${reason.text}.`
      ) : (
        <button
          type="button"
          title="Show only these"
          onClick={() => {
            focusFilters();
            navigate(({ where }) => ({ where: { ...where, ...reasonFilters(reason) } }));
          }}
        >
          {reasonText(reason)}.
        </button>
      )}
    </p>
  );
}
