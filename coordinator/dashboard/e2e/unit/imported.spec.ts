// Imported views beside a site's own, without a browser.

import { create } from "@bufbuild/protobuf";
import { expect, test } from "@playwright/test";
import { FactsSchema } from "../../src/gen/tidemark/v1/query_pb";
import type { Answer, Cell } from "../../src/live";
import { type Scope, overviewQueries } from "../../src/queries";
import {
  canShowImports,
  comparedDays,
  importEnds,
  withImportAnswers,
  withImportQueries,
} from "../../src/queries/imported";
import { rangeOf, todayOf } from "../../src/state/ranges";
import { offeredMeasuresOf } from "../../src/state/schema";
import { setSiteZone } from "../../src/state/zone";
import { readImports, selectImport } from "../../src/views/settings/import-list";
import { topPageQueries } from "../../src/views/traffic/page-orders";

test.beforeEach(() => setSiteZone("UTC"));

function answer(columns: string, ...rows: Cell[][]): Answer {
  return { columns: columns.split(" "), rows, facts: undefined };
}

function march(day: number): string {
  return `2026-03-${day}T00:00:00Z`;
}

function scope(range = "30d", change: Partial<Scope> = {}): Scope {
  const measures = new Map(Object.entries({ views: "count", imported_views: "sum", imported_visitors: "sum" }));
  const today = todayOf(Date.parse(march(25)) / 1_000);
  return {
    site: "example.com",
    where: {},
    audience: "people",
    panels: {},
    measure: "views",
    schema: { dimensions: [], measures },
    range: rangeOf(range, today),
    ...change,
  };
}

test("a site without imports asks no further query, and no menu has their measures", () => {
  const queries = overviewQueries(scope());
  const ends = importEnds(scope(), { totals: answer("views imported_views", [7, 0]) });
  const [totals, ended] = ["totals", "ended"].map((name) => ({
    ...queries[name],
    measures: ["views", "imported_views"],
  }));
  expect(withImportQueries(scope(), queries, ends)).toEqual({ ...queries, totals, ended });
  expect(offeredMeasuresOf(scope().schema)).toEqual(["views"]);
});

test("imports apply only to whole days and to filters of pages", () => {
  expect(canShowImports(scope("yesterday", { where: { "url*": ["/news"] } }))).toBe(true);
  const others = [
    scope("24h"),
    scope("2026-03-20T10:00..2026-03-20T14:00"),
    scope("30d", { where: { "country!": ["DE"] } }),
    scope("30d", { audience: "bots" }),
    scope("30d", { schema: { dimensions: [], measures: new Map([["views", "count"]]) } }),
  ];
  expect(others.filter(canShowImports)).toEqual([]);
});

test("a day with own views loses its imported ones, also on a page without own views", () => {
  const siteDays = answer("time views imported_views", [march(20), 0, 10], [march(21), 3, 10]);
  const pageDays = answer("time views imported_views", [march(20), 0, 4], [march(21), 0, 4]);
  expect(withImportAnswers({ siteDays, pageDays })["imported"]?.rows.map((row) => row[2])).toEqual([4, 0]);
  const ends = importEnds(scope(), { totals: answer("imported_views", [20]), siteDays });
  const queries = withImportQueries(scope(), { ...overviewQueries(scope()), ...topPageQueries(scope()) }, ends);
  expect([queries["urls.imported"]?.to, queries["urls.importedOfOwn"]?.to]).toEqual([march(21), march(21)]);
});

test("pages are ranked by both numbers, and keep their reading time", () => {
  const urls = answer("url views engaged_ms", ["/new", 8, 800], ["/both", 5, 500]);
  const merged = withImportAnswers({
    siteDays: answer("time views imported_views", [march(20), 0, 14], [march(21), 13, 0]),
    urls,
    "urls.own": urls,
    "urls.imported": answer("url imported_views", ["/old", 9], ["/both", 5]),
    "urls.importedOfOwn": answer("url imported_views", ["/both", 5]),
  });
  expect(merged["urls"]?.rows).toEqual([
    ["/both", 10, 1_000, 5],
    ["/old", 9, null, 9],
    ["/new", 8, 800, 0],
  ]);
});

test("an earlier period with few imported days is no basis for a comparison", () => {
  const columns = "time views imported_views versus.views versus.imported_views";
  for (const [importedDays, isHardlyCounted] of [
    [1, true],
    [2, false],
  ] as const) {
    const rows = [20, 21, 22, 23].map((day, at) => [march(day), 9, 0, 0, at < importedDays ? 9 : 0]);
    const siteVersus = { ...answer(columns, ...rows), facts: create(FactsSchema) };
    expect(withImportAnswers({ siteVersus })["importedEnded"]?.facts?.versusHardlyCounted).toBe(isHardlyCounted);
  }
});

test("the compared days are whole, and do not overlap their earlier period", () => {
  const { range } = scope("2026-03-10T10:00..2026-03-17T10:00");
  expect(comparedDays(range)).toEqual({
    from: "2026-03-10T00:00:00.000Z",
    to: "2026-03-17T00:00:00.000Z",
    versus: "week",
  });
});

test("an import is selected by its kind, with its last day", () => {
  const days = [
    [march(20), "imported-2", 4],
    [march(21), "imported_cart", 1],
    [march(31), "imported-2", 5],
  ];
  expect(readImports(answer("time kind imported_views", ...days)).map(selectImport)).toEqual([
    { from: "2026-03-20", to: "2026-04-01", filters: [{ dimension: "kind", in: ["imported-2"] }] },
  ]);
});
