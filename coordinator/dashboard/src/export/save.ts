// Saves rows as a file. The first screen does not need these scripts, so they are loaded when a menu of exports opens.

import type { Entry } from "../answers/answer";
import type { Scope } from "../queries";
import { csvOf, fileName } from "./saved-file";
import { type SheetOptions, sheetOf } from "./spreadsheet";

export { allRows } from "./all-rows";

export function saveCsv(name: string, scope: Scope, rows: Entry[], options?: SheetOptions): void {
  save(name, scope, "csv", new Blob([csvOf(sheetOf(rows, scope, options))], { type: "text/csv" }));
}

export function saveJson(name: string, scope: Scope, rows: Entry[]): void {
  save(name, scope, "json", new Blob([`${JSON.stringify(rows, null, 2)}\n`], { type: "application/json" }));
}

function save(name: string, scope: Scope, type: string, content: Blob): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = fileName(name, scope, type, Date.now() / 1_000);
  link.click();
  URL.revokeObjectURL(link.href);
}
