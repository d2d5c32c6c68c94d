// Imports of a site. They have no records: each one is the events of its own kind.

import { entries, groupRows, sum, text } from "../../answers/answer";
import type { Answer, Query } from "../../live";
import type { HiddenEvents } from "../../live/settings";
import { IMPORTED_VIEWS, isImportKind } from "../../state/schema";
import { dateAfter } from "../../state/zone";

export interface StoredImport {
  kind: string;
  firstDay: string;
  lastDay: string;
  views: number;
}

export function importsQuery(site: string): Query {
  return {
    site,
    from: "-3650d",
    granularity: "1d",
    groupBy: ["kind"],
    measures: [IMPORTED_VIEWS],
    filters: [{ dimension: "kind", prefix: "imported" }],
  };
}

export function readImports(answer: Answer | undefined): StoredImport[] {
  const rows = entries(answer).filter((row) => isImportKind(text(row, "kind")) && row[IMPORTED_VIEWS]);
  return [...groupRows(rows, (row) => text(row, "kind"))].map(([kind, rows]) => {
    const days = rows.map((row) => text(row, "time").slice(0, 10)).sort();
    return { kind, firstDay: days[0] ?? "", lastDay: days.at(-1) ?? "", views: sum(rows, IMPORTED_VIEWS) };
  });
}

export function selectImport({ kind, firstDay, lastDay }: StoredImport): HiddenEvents {
  return { from: firstDay, to: dateAfter(lastDay, 1), filters: [{ dimension: "kind", in: [kind] }] };
}
