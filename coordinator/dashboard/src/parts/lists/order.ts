// Order of the rows of a list.

import { useState } from "preact/hooks";
import type { Direction } from "./sort";

/** Returns the value that a column sorts a row by. */
export type SortKey<Row> = (row: Row) => string | number | null | undefined;

/** Sorts stably. Rows without a value come last in both directions. */
export function sortRows<Row>(rows: readonly Row[], key: SortKey<Row>, direction: Direction): Row[] {
  const sign = direction === "ascending" ? 1 : -1;
  return rows.toSorted((a, b) => {
    const first = key(a) ?? null;
    const second = key(b) ?? null;
    if (first === null || second === null) return Number(first === null) - Number(second === null);
    return sign * (typeof first === "string" ? first.localeCompare(String(second), "en") : first - Number(second));
  });
}

/**
 * Returns the rows in the chosen order, and the properties of each column's heading. Texts ascend at first, and numbers
 * descend.
 */
export function useOrder<Row, Column extends string>(
  rows: readonly Row[],
  keys: Record<Column, SortKey<Row>>,
  initial: NoInfer<Column>,
) {
  const [chosen, choose] = useState<{ column: Column; direction: Direction }>();
  const order =
    chosen && Object.hasOwn(keys, chosen.column) ? chosen : ({ column: initial, direction: "descending" } as const);
  function head(column: Column) {
    const direction = column === order.column ? order.direction : undefined;
    const ascends = direction ? direction === "descending" : rows.some((row) => typeof keys[column](row) === "string");
    return { direction, onSort: () => choose({ column, direction: ascends ? "ascending" : "descending" }) };
  }
  return { sorted: sortRows(rows, keys[order.column], order.direction), head, isChosen: order === chosen };
}
