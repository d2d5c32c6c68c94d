// Access to answers: columns by name, and typed cells.

import type { Answer, Cell } from "../live";

/** Returns the number of a cell, or null. */
export function number(cell: Cell | undefined): number | null {
  return typeof cell === "number" ? cell : null;
}

/** Returns the number of a column in the first row. */
export function figure(answer: Answer | undefined, column: string): number | null {
  if (!answer) return null;
  return number(answer.rows[0]?.[answer.columns.indexOf(column)]);
}

/** Row as a record. */
export type Entry = Record<string, Cell | undefined>;

/** Returns all rows as records. */
export function entries(answer: Answer | undefined): Entry[] {
  if (!answer) return [];
  const { columns, rows } = answer;
  return rows.map((row) => Object.fromEntries(columns.map((column, at) => [column, row[at] ?? null])));
}

/** Returns the text of a column. */
export function text(entry: Entry, column: string): string {
  const cell = entry[column];
  return cell === null || cell === undefined ? "" : String(cell);
}

/** Converts a time to seconds since the Unix epoch. */
export function seconds(time: Cell | undefined): number {
  return typeof time === "string" ? Date.parse(time) / 1_000 : Number.NaN;
}

/** Returns the relative change, or null if there is no earlier number. */
export function trend(now: number | null, then: number | null): number | null {
  return now === null || then === null || then === 0 ? null : now / Math.abs(then) - Math.sign(then);
}

/** Returns the rows of each key, in their order. */
export function groupRows<Row>(rows: readonly Row[], key: (row: Row) => string): Map<string, Row[]> {
  const groups = new Map<string, Row[]>();
  for (const row of rows) {
    const group = groups.get(key(row));
    if (group) group.push(row);
    else groups.set(key(row), [row]);
  }
  return groups;
}

/** Returns true if some events have a value of the dimension. */
export function hasValues(answer: Answer | undefined, dimension: string, measure: string): boolean {
  return entries(answer).some((row) => text(row, dimension) !== "" && number(row[measure]) !== 0);
}

export function sum(rows: readonly Entry[], column: string): number {
  return rows.reduce((total, row) => total + (number(row[column]) ?? 0), 0);
}
