// Imported views beside a site's own.
//
// Invariant: only the days before the first own view of a range count, so no day counts twice.

import type { Answer, Answers } from "../live";
import { IMPORTED_VIEWS } from "../state/schema";
import { type Entry, entries, number, seconds, sum, text } from "./answer";

/** Address of imported views without a page. They count for their day, but are no row of a list. */
export const NO_PAGE = "/(no-page)";
export const VERSUS = "versus.";

/** Prefix of the columns of the range, or of the earlier period. */
type Side = "" | typeof VERSUS;

/** Returns the start of the first day with own views, if that day or a later one has imported views. */
export function overlapStart(days: Answer | undefined, side: Side = ""): string | undefined {
  const rows = entries(days).sort((a, b) => seconds(a["time"]) - seconds(b["time"]));
  const first = rows.find((row) => row[`${side}views`]);
  const isOverlap = first && rows.slice(rows.indexOf(first)).some((row) => row[side + IMPORTED_VIEWS]);
  return isOverlap ? text(first, "time") : undefined;
}

/** Returns the days without the imported views from the first own view of the site on. */
export function withoutOverlap(days: Answer, siteDays: Answer, side: Side = ""): Answer {
  const end = overlapStart(siteDays, side);
  const rows = entries(days).map((row) =>
    end !== undefined && seconds(row["time"]) >= seconds(end) ? { ...row, [side + IMPORTED_VIEWS]: 0 } : row,
  );
  return withRows(days, days.columns, rows);
}

/**
 * Adds the imported views to the own ones in both periods of a comparison by day. Returns the days and their totals, or
 * undefined if no imported view counts.
 */
export function compareWithImports(pageDays: Answer, siteDays: Answer): { days: Answer; totals: Answer } | undefined {
  const apart = entries(withoutOverlap(withoutOverlap(pageDays, siteDays), siteDays, VERSUS));
  if (sum(apart, IMPORTED_VIEWS) + sum(apart, VERSUS + IMPORTED_VIEWS) === 0) return undefined;
  const columns = ["views", `${VERSUS}views`];
  // The server's verdict knows only the own views.
  const versusHardlyCounted = 2 * countedDays(siteDays, VERSUS) < countedDays(siteDays, "");
  const judged = { ...pageDays, facts: pageDays.facts && { ...pageDays.facts, versusHardlyCounted } };
  const days = apart.map((row) => ({ time: row["time"], ...bothViews([row]) }));
  return { days: withRows(judged, ["time", ...columns], days), totals: withRows(judged, columns, [bothViews(apart)]) };
}

function bothViews(rows: Entry[]): Entry {
  return { views: allViews(rows), [`${VERSUS}views`]: allViews(rows, VERSUS) };
}

/** Returns the sum of own and imported views. */
export function allViews(rows: Entry[], side: Side = ""): number {
  return sum(rows, `${side}views`) + sum(rows, side + IMPORTED_VIEWS);
}

function countedDays(days: Answer, side: Side): number {
  return entries(days).filter((row) => allViews([row], side) > 0).length;
}

/** Returns the answers without their earlier periods. The own numbers of a partly imported period are too small. */
export function withoutComparisons(answers: Answers): Answers {
  const kept = { ...answers };
  for (const [name, answer] of Object.entries(answers)) {
    const columns = answer?.columns.filter((column) => !column.startsWith(VERSUS)) ?? [];
    if (answer && columns.length < answer.columns.length) kept[name] = withRows(answer, columns, entries(answer));
  }
  return kept;
}

/** Returns the pages of a list and `others`, with their imported views added, the most viewed first. */
export function addImportedPages(list: Answer, imported: Entry[], others: Entry[] = []): Answer {
  const importedViews = new Map(imported.map((row) => [row["url"], number(row[IMPORTED_VIEWS]) ?? 0]));
  const pages = new Map([...others, ...entries(list)].map((row) => [row["url"], row]));
  if (!pages.get(NO_PAGE)?.["views"]) pages.delete(NO_PAGE);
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

export function withRows({ facts }: Answer, columns: string[], rows: Entry[]): Answer {
  return { facts, columns, rows: rows.map((row) => columns.map((column) => row[column] ?? null)) };
}
