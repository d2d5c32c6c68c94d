// All rows of a query, however many there are. The coordinator sends that many only as CSV.

import type { Filter, Query } from "../live";
import { authorization } from "../live/token";
import { type Entry, number } from "../answers/answer";

/** Returns the address of the export, relative to the page. */
export function exportPath({
  site,
  from = "",
  to = "",
  measures,
  groupBy = [],
  orderBy = "",
  filters = [],
}: Query): string {
  const parameters = new URLSearchParams({
    site,
    from,
    to,
    measures: measures.join(),
    groupBy: groupBy.join(),
    limit: "all",
    format: "csv",
  });
  if (orderBy !== "") parameters.set("orderBy", orderBy);
  for (const filter of filters) parameters.append("filter", conditionOf(filter));
  return `v1/query?${parameters}`;
}

function conditionOf({ dimension, in: values = [], notIn = [], contains, containsAnyCase }: Filter): string {
  if (contains !== undefined) return `${dimension}*=${contains}`;
  if (containsAnyCase !== undefined) return `${dimension}~=${containsAnyCase}`;
  return notIn.length > 0 ? `${dimension}!=${notIn.map(listed).join()}` : `${dimension}=${values.map(listed).join()}`;
}

/** Returns a value as a part of a list, which commas separate. As in CSV, a value with a comma is in quotes. */
function listed(value: string): string {
  return /[,"]|^\s/.test(value) ? `"${value.replaceAll('"', '""')}"` : value;
}

/** Returns the rows with the largest first, or throws if a part of them is missing. */
export async function allRows(query: Query): Promise<Entry[]> {
  const response = await fetch(exportPath(query), { headers: authorization() });
  if (!response.ok || response.headers.get("x-tidemark-complete") === "false")
    throw new Error("the export is not complete");
  const order = query.orderBy || (query.measures[0] ?? "");
  // Large exports have no order.
  return parseExport(await response.text(), query.groupBy ?? []).sort(
    (a, b) => (number(b[order]) ?? 0) - (number(a[order]) ?? 0),
  );
}

/**
 * Parses CSV of the coordinator. Columns other than `groups` are numbers. Texts lose the apostrophes that protect them.
 */
export function parseExport(csv: string, groups: readonly string[]): Entry[] {
  const rows: Entry[] = [];
  let columns: string[] | undefined;
  let cells: string[] = [];
  for (const [, quoted, plain = "", end] of csv.matchAll(/(?:"([^"]*(?:""[^"]*)*)"|([^",\r\n]*))(,|\r?\n)/gy)) {
    cells.push(quoted?.replaceAll('""', '"') ?? plain);
    if (end === ",") continue;
    if (columns) rows.push(entryOf(columns, cells, groups));
    else columns = cells.map(unprotected);
    cells = [];
  }
  return rows;
}

function unprotected(cell: string): string {
  return cell.replaceAll(/(^|[;\t\r\n])'/g, "$1");
}

function entryOf(columns: string[], cells: string[], groups: readonly string[]): Entry {
  return Object.fromEntries(
    columns.map((column, at) => {
      const cell = cells[at] ?? "";
      // The export names missing metadata. A real value with that text has an apostrophe.
      if (column.startsWith("url.") && cell === (column === "url.section" ? "No section" : "Unknown"))
        return [column, ""];
      if (groups.includes(column)) return [column, unprotected(cell)];
      return [column, cell === "" ? null : Number(cell)];
    }),
  );
}
