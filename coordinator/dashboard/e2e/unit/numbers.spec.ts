// Numbers, rows and addresses as the views show them, without a browser.

import { expect, test } from "@playwright/test";
import { trend } from "../../src/answers/answer";
import type { Answer, Cell } from "../../src/live";
import { toSubscriptions } from "../../src/live/request";
import { sortRows } from "../../src/parts/lists/order";
import { readByline } from "../../src/queries/pages";
import { formatAddress, parseAddress } from "../../src/state/address";
import { duration, roughShare } from "../../src/text/format";
import { publicationOf } from "../../src/text/names";
import { authorRows } from "../../src/views/authors/queries";
import { CONVERSIONS, CONVERTING, REVENUE } from "../../src/queries/goals";
import { formatMoney } from "../../src/answers/money";
import { patternOf } from "../../src/queries/patterns";
import { goalRows } from "../../src/views/goals/rows";

function answer(columns: string[], rows: Cell[][], facts: object = {}): Answer {
  return { columns, rows, facts: { complete: true, missing: [], ...facts } } as unknown as Answer;
}

test("durations have one format, also where they round up", () => {
  const texts = [0, 340, 999.6, 1_500, 46_000, 59_600, 94_000, 108_000, 3_599_700, 7_500_000, 1_116_000_000].map(
    duration,
  );
  expect(texts).toEqual([
    "0 s",
    "340 ms",
    "1 s",
    "1.5 s",
    "46 s",
    "1 min",
    "1 min 34 s",
    "1 min 48 s",
    "1 h",
    "2 h 5 min",
    "310 h",
  ]);
});

test("a bookmark with a range or a table opens Traffic, and Now has neither", () => {
  const views = [
    "",
    "where.author=Ann",
    "panel.now.pages=pages",
    "range=7d",
    "all=1",
    "audience=bots",
    "view=now&panel.pages=rising",
  ].map((query) => parseAddress(query).view);
  expect(views).toEqual(["now", "now", "now", "traffic", "traffic", "traffic", "traffic"]);
  expect(formatAddress({ ...parseAddress("range=7d&panel.goal=1&where.reader=subscriber"), view: "now" })).toBe(
    "?where.reader=subscriber",
  );
});

test("rows of a goal beyond the limits are listed together, with their revenue", () => {
  const answers = {
    totals: answer([CONVERSIONS], [[10]]),
    "totals.revenue": answer(
      ["currency", REVENUE],
      [
        ["HUF", 1_000],
        ["KWD", 1_234],
      ],
    ),
    origin: answer(
      ["visit_source", CONVERSIONS, CONVERTING],
      [
        ["Google", 6, 5],
        ["(other)", 3, 3],
      ],
      { truncated: true },
    ),
    "origin.revenue": answer(["visit_source", "currency", REVENUE], [["Google", "HUF", 600]]),
  };
  const rows = goalRows(answers, "origin", "visit_source").map((row) =>
    `${row.remainder ?? row.value} ${row.conversions} ${formatMoney(row.revenue)}`.replaceAll(/\s/g, " "),
  );
  expect(rows).toEqual(["Google 6 HUF 6.00", "All others 4 HUF 4.00 + KWD 1.234"]);
  const partial = { ...answers, origin: answer(["visit_source", CONVERSIONS], [["Google", 6]], { complete: false }) };
  expect(goalRows(partial, "origin", "visit_source")[1]).toMatchObject({
    remainder: "Not known",
    conversions: 4,
  });
});

test("only RFC 3339 is a time of publication", () => {
  const noon = Date.parse("2026-12-26T12:00:00Z") / 1_000;
  expect(publicationOf("2026-12-26T13:00:00+01:00")).toBe(noon);
  expect(["2026-12-26 12:00:00", "2026-12-26"].map(publicationOf)).toEqual([noon, noon - 12 * 3_600]);
  for (const value of ["", "(other)", "1", "Story 12", "2026-13-40T00:00:00Z"])
    expect(publicationOf(value), value).toBeUndefined();
});

test("the name of a co-author may have commas and quotes", () => {
  const { authors } = readByline({ "url.author": 'Ann Lee, "Chen, Bo", "Cy ""C"" Diaz", Di' });
  expect(authors).toEqual(["Ann Lee", "Chen, Bo", 'Cy "C" Diaz', "Di"]);
  expect(readByline({ "url.author": "" }).authors).toEqual([]);
});

test("authors have no numbers of stories while those are pending", () => {
  const totals = answer(
    ["author", "views", "engaged_ms"],
    [
      ["", 99, 5],
      ["Bo", 30, 60_000],
      ["Al", 10, 0],
      ["Cy", 5, 20_000],
      ["Di", 0, 7],
    ],
  );
  const rows = authorRows({ totals }, "author", "views");
  expect(rows[0]).toMatchObject({
    author: "Bo",
    stories: null,
    new_stories: null,
    time_per_view_ms: 2_000,
  });
  const orders = (["descending", "ascending"] as const).map((direction) =>
    sortRows(rows, (row) => row["time_per_view_ms"], direction)
      .map((row) => row["author"])
      .join(),
  );
  expect(orders, "rows without a number sort last").toEqual(["Cy,Bo,Al", "Bo,Cy,Al"]);
});

test("an answer outlives a change of positions, but not a change of the query that it refers to", () => {
  const pages = { site: "example.com", measures: ["views"], groupBy: ["url"] };
  const curves = { ...pages, filters: [{ dimension: "url", rowsOf: { query: "pages" } }] };
  const key = toSubscriptions({ pages, curves })[1]?.key;
  expect(toSubscriptions({ other: pages, pages, curves })[2]).toMatchObject({
    key,
    query: { filters: [{ rowsOf: { query: 1 } }] },
  });
  expect(toSubscriptions({ pages: { ...pages, limit: 1 }, curves })[1]?.key).not.toBe(key);
});

test("an amount stays short with many currencies and digits", () => {
  const money = new Map([
    ["GBP", 1],
    ["EUR", 1e11],
    ["USD", 1e11 - 1],
  ]);
  expect(formatMoney(money)).toBe("€1B +\u00a0£0.01 +\u00a0$999,999,999.99");
  expect(formatMoney(money.set("JPY", 2))).toBe("€1B +\u00a0¥2 +\u00a0$999,999,999.99 +\u00a01\u00a0more");
  expect(formatMoney(new Map(Object.entries({ USD: -1_000, EUR: 500 })))).toBe("€5.00 −\u00a0$10.00");
});

test("the picker replaces the key of an order by a star", () => {
  for (const [url, pattern] of [
    ["/checkout/order-received/1013", "/checkout/order-received/*"],
    ["/checkout/order-received/8301/?key=wc_order_x7Kq", "/checkout/order-received/*"],
    ["/checkouts/c/9f86d081884c7d65/thank_you", "/checkouts/c/*/thank_you"],
    ["/thanks?order=A-17", "/thanks?order=*"],
    ["/thanks", undefined],
    ["/17", undefined],
  ] as const)
    expect(patternOf(url)).toBe(pattern);
});

test("a source with a refund and no sale has a row", () => {
  const answers = {
    sources: answer(["source", CONVERSIONS], [["Google", 2]]),
    "sources.revenue": answer(
      ["source", "currency", REVENUE],
      [
        ["Google", "EUR", 1980],
        ["", "EUR", -990],
      ],
    ),
  };
  expect(goalRows(answers, "sources", "source").map((row) => formatMoney(row.revenue))).toEqual(["€19.80", "-€9.90"]);
});

test("a rise from a negative revenue is a rise", () => {
  expect([trend(990, -990), trend(-990, 990)]).toEqual([2, -2]);
});

test("a rate has two digits, whatever the other rows need", () => {
  expect([4 / 164, 0.000_312, 0.02, 0.254, 1, 0, null].map(roughShare).join(" ")).toBe(
    "2.4% 0.031% 2.0% 25% 100% 0% –",
  );
});
