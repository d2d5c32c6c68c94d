// Imports of a site. Each one is the events of its own kind, or those with the name of its log.
//
// Access logs and the imports of earlier releases have no records.

import { entries, groupRows, sum, text } from "../../answers/answer";
import type { Answer, Query } from "../../live";
import type { HiddenEvents } from "../../live/settings";
import { ALL_URLS, EVENTS } from "../../queries";
import { ACCESS_LOG, IMPORTED_VIEWS, isImportKind } from "../../state/schema";
import { dateAfter } from "../../state/zone";
import { OTHER } from "../../text/names";

export interface StoredImport {
  /** Dimension and value that only the events of this import have. */
  dimension: string;
  value: string;
  firstDay: string;
  lastDay: string;
  /** Views of a table, or events of a log. */
  count: number;
}

const ALL_DAYS = { from: "-3650d", granularity: "1d" };

export function importsQuery(site: string): Query {
  return {
    site,
    ...ALL_DAYS,
    groupBy: ["kind"],
    measures: [IMPORTED_VIEWS],
    filters: [{ dimension: "kind", prefix: "imported" }],
  };
}

export function logsQuery(site: string): Query {
  return {
    site,
    ...ALL_DAYS,
    groupBy: [ACCESS_LOG],
    measures: [EVENTS],
    filters: [{ dimension: ACCESS_LOG, notIn: [""] }],
    limit: ALL_URLS,
  };
}

export function readImports(answer: Answer | undefined): StoredImport[] {
  return readGroups(answer, "kind", IMPORTED_VIEWS).filter(({ value }) => isImportKind(value));
}

/** Returns the imported access logs, the newest first. */
export function readLogs(answer: Answer | undefined): StoredImport[] {
  const logs = readGroups(answer, ACCESS_LOG, EVENTS).filter(({ value }) => value !== OTHER);
  return logs.sort((a, b) => b.lastDay.localeCompare(a.lastDay) || a.value.localeCompare(b.value));
}

function readGroups(answer: Answer | undefined, dimension: string, measure: string): StoredImport[] {
  const rows = entries(answer).filter((row) => row[measure]);
  return [...groupRows(rows, (row) => text(row, dimension))].map(([value, rows]) => {
    const days = rows.map((row) => text(row, "time").slice(0, 10)).sort();
    return { dimension, value, firstDay: days[0] ?? "", lastDay: days.at(-1) ?? "", count: sum(rows, measure) };
  });
}

export function daySpan(firstDay: string, lastDay: string): string {
  return firstDay === lastDay ? firstDay : `${firstDay} to ${lastDay}`;
}

export function selectImport({ dimension, value, firstDay, lastDay }: StoredImport): HiddenEvents {
  return { from: firstDay, to: dateAfter(lastDay, 1), filters: [{ dimension, in: [value] }] };
}
