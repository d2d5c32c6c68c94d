// Applies changes to answers, as specified in `docs/live.md`.

import { create } from "@bufbuild/protobuf";
import {
  type Answer as WireAnswer,
  type Facts,
  FactsSchema,
  type Failure,
  type Row,
  type Value,
} from "../gen/tidemark/v1/query_pb";
import type { Change, PlacedRow } from "../gen/tidemark/v1/live_pb";

/** Text, number, or null for a missing number. */
export type Cell = string | number | null;

/** Answer in the form that the page uses. */
export interface Answer {
  columns: string[];
  rows: Cell[][];
  facts: Facts | undefined;
}

/** Answers by the names of their queries. */
export type Answers = Record<string, Answer | undefined>;

/** Converts a value. Counts above 2^53 lose their last digits, which does not matter on a screen. */
export function cellOf(value: Value): Cell {
  switch (value.kind.case) {
    case "text":
      return value.kind.value;
    case "integer":
      return Number(value.kind.value);
    case "number":
      return value.kind.value;
    default:
      return null;
  }
}

export function cellsOf(row: Row | undefined): Cell[] {
  return (row?.values ?? []).map(cellOf);
}

export function answerOf({ columns, rows, facts }: WireAnswer): Answer {
  return { columns, rows: rows.map(cellsOf), facts };
}

/** Returns the answer of a query that has failed: all its data is missing. */
export function failedAnswer({ code, message, cause }: Failure): Answer {
  const isTemporary = ["unavailable", "resource_exhausted", "deadline_exceeded"].includes(code);
  const missing = [{ shards: isTemporary ? 1 : 0, share: 1, reason: message, cause }];
  return { columns: [], rows: [], facts: create(FactsSchema, { missing }) };
}

/** Returns the new answer, or undefined if the change does not fit the answer. */
export function applyChange(answer: Answer, change: Change): Answer | undefined {
  const placed = [...change.added, ...change.changed].sort((a, b) => a.at - b.at);
  const leaving = new Set<string>();
  for (const row of change.gone) leaving.add(keyOf(cellsOf(row)));
  for (const { row } of change.changed) leaving.add(keyOf(cellsOf(row)));
  const { of, classes } = change.replaced ?? { of: 1, classes: [] };
  if (of === 0) return undefined;
  const replaced = new Set(classes);
  const stays = (row: Cell[]) => !leaving.has(keyOf(row)) && (replaced.size === 0 || !replaced.has(classOf(row, of)));
  const rows = mergeRows(answer.rows.filter(stays), placed);
  return rows && { columns: answer.columns, rows, facts: change.facts };
}

function mergeRows(staying: Cell[][], placed: PlacedRow[]): Cell[][] | undefined {
  const rows: Cell[][] = [];
  let next = 0;
  for (const { at, row } of placed) {
    while (rows.length < at) {
      const stays = staying[next++];
      if (!stays) return undefined;
      rows.push(stays);
    }
    if (rows.length !== at) return undefined;
    rows.push(cellsOf(row));
  }
  return rows.concat(staying.slice(next));
}

/** Returns the key of a row: the leading texts, which are the time and the groups. */
function textsOf(row: Cell[]): string[] {
  const end = row.findIndex((cell) => typeof cell !== "string");
  return (end < 0 ? row : row.slice(0, end)) as string[];
}

function keyOf(row: Cell[]): string {
  return textsOf(row).join("\u001f");
}

const utf8 = new TextEncoder();

/** Returns the class of a row: FNV-1a over the texts of its key, each followed by a byte 0x1f, modulo `of`. */
export function classOf(row: Cell[], of: number): number {
  let hash = 0x811c9dc5;
  for (const text of textsOf(row)) {
    for (const byte of utf8.encode(`${text}\u001f`)) hash = Math.imul(hash ^ byte, 0x01000193) >>> 0;
  }
  return hash % of;
}
