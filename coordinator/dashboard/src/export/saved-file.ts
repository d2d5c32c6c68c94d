// Files that the page saves: their names, and tables as CSV.

import type { Scope } from "../queries";
import { datesOf } from "../state/ranges";
import type { Entry } from "../answers/answer";
import { filterWords } from "../text/names";
import { sitesTitle } from "../state/groups";

/** Longest name without its end. Names of files have at most 255 bytes, and a letter has up to three. */
const MAX_LETTERS = 80;
/** Excel reads a file without this mark in the letters of the system's language, not as UTF-8. */
const BYTE_ORDER_MARK = "\ufeff";

/**
 * Returns the name of a file with its site, dates and filters: `example.com-Pages-2026-12-21-to-2026-12-23-sport.csv`.
 */
export function fileName(
  name: string,
  { site, range, where, audience }: Pick<Scope, "site" | "range" | "where" | "audience">,
  type: string,
  now: number,
): string {
  const filters = Object.entries(where).flatMap(([condition, values]) =>
    values.map((value) => filterWords(condition, value)).map(({ verb, name }) => `${verb} ${name}`),
  );
  const words = [
    site === "*" ? "all-sites" : sitesTitle(site),
    name,
    datesOf(range, now),
    ...(audience === "bots" ? ["bots"] : []),
    ...filters,
  ];
  const letters = [...words.join(" ").replaceAll(/[^\p{L}\p{M}\p{N}_.]+/gu, "-")];
  return `${letters.slice(0, MAX_LETTERS).join("").replace(/-$/, "")}.${type}`;
}

/** Converts rows to CSV (RFC 4180), with a header. */
export function csvOf(rows: Entry[]): string {
  const columns = [...new Set(rows.flatMap((row) => Object.keys(row)))];
  const line = (cells: unknown[]) => `${cells.map(quoted).join(",")}\r\n`;
  return BYTE_ORDER_MARK + line(columns) + rows.map((row) => line(columns.map((column) => row[column]))).join("");
}

/** Parts of a text that are cells of their own in a spreadsheet that splits at semicolons or tabs. */
const PARTS = /[^;\t\r\n]*[;\t\r\n]?/g;
/** Beginnings of cells that some spreadsheet evaluates as a formula, or removes. */
const FORMULA = /^(?:'|[\s\p{Cc}"]*[=+\-@＝＋－＠])/u;
const BLANK = /^[\s\p{Cc}]/u;

/** Quotes a cell as coordinator/src/output/csv_writer.rs does. An apostrophe in front keeps a text as it is. */
function quoted(cell: unknown): string {
  if (typeof cell !== "string") return cell === null || cell === undefined ? "" : String(cell);
  const harmless = cell.replaceAll(PARTS, (part, at: number) =>
    FORMULA.test(part) || (at === 0 && BLANK.test(part)) ? `'${part}` : part,
  );
  return /[",\r\n]/.test(harmless) ? `"${harmless.replaceAll('"', '""')}"` : harmless;
}
