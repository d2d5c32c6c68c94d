// Imported views beside a site's own.
//
// Invariant: only the days before the first own view of a range count, so no day counts twice.

import type { Answer } from "../live";
import { IMPORTED_VIEWS } from "../state/schema";
import { type Entry, entries, number, seconds, text } from "./answer";

/** Returns the start of the first day with own views, if that day or a later one has imported views. */
export function overlapStart(days: Answer | undefined): string | undefined {
  const rows = entries(days).sort((a, b) => seconds(a["time"]) - seconds(b["time"]));
  const first = rows.find((row) => row["views"]);
  return first && rows.slice(rows.indexOf(first)).some((row) => row[IMPORTED_VIEWS]) ? text(first, "time") : undefined;
}

/** Returns the days without the imported views from `end` on. */
export function withoutOverlap(days: Answer, end: string | undefined): Answer {
  const rows = entries(days).map((row) =>
    end !== undefined && seconds(row["time"]) >= seconds(end) ? { ...row, [IMPORTED_VIEWS]: 0 } : row,
  );
  return withRows(days, days.columns, rows);
}

/** Returns the pages of a list and `others`, with their imported views added, the most viewed first. */
export function addImportedPages(list: Answer, imported: Entry[], others: Entry[] = []): Answer {
  const importedViews = new Map(imported.map((row) => [row["url"], number(row[IMPORTED_VIEWS]) ?? 0]));
  const pages = new Map([...others, ...entries(list)].map((row) => [row["url"], row]));
  const rows = [...pages].map(([url, row]) => addViews(row, importedViews.get(url) ?? 0));
  rows.sort((a, b) => Number(b["views"]) - Number(a["views"]));
  return withRows(list, [...list.columns, IMPORTED_VIEWS], rows);
}

function addViews(row: Entry, imported: number): Entry {
  const own = number(row["views"]) ?? 0;
  const views = own + imported;
  if (own === 0) return { ...row, views, [IMPORTED_VIEWS]: imported, visitors: null, engaged_ms: null };
  // Tables and files divide this time by the views, and the average must stay that of the own views.
  const engagedMs = ((number(row["engaged_ms"]) ?? 0) * views) / own;
  return { ...row, views, [IMPORTED_VIEWS]: imported, engaged_ms: engagedMs };
}

function withRows({ facts }: Answer, columns: string[], rows: Entry[]): Answer {
  return { facts, columns, rows: rows.map((row) => columns.map((column) => row[column] ?? null)) };
}
