// Conditions of stages and nodes. A colour always comes with a sign and a word.

import { Condition as Wire } from "../../gen/tidemark/v1/flow_pb";

export type Condition = "fine" | "questionable" | "fire";

/** Sign and word for each condition. */
export const CONDITIONS: Record<Condition, { sign: string; word: string }> = {
  fine: { sign: "✓", word: "Fine" },
  questionable: { sign: "?", word: "Questionable" },
  fire: { sign: "!", word: "On fire" },
};

const ORDER: Condition[] = ["fine", "questionable", "fire"];

/** Converts a condition. Unknown ones, of a newer program, are questionable. */
export function conditionOf(wire: Wire): Condition {
  if (wire === Wire.FINE) return "fine";
  return wire === Wire.ON_FIRE ? "fire" : "questionable";
}

/** Returns the worst condition. */
export function worst(conditions: Condition[]): Condition {
  return ORDER[Math.max(0, ...conditions.map((condition) => ORDER.indexOf(condition)))] ?? "fine";
}
