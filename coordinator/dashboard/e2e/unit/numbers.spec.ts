// Durations, the rows of goals and the usual of a period, without a browser.

import { expect, test } from "@playwright/test";
import type { Answer, Cell, Query } from "../../src/live";
import { formatAddress, parseAddress } from "../../src/state/address";
import { rangeOf, todayOf } from "../../src/state/ranges";
import { dateAfter, setSiteZone } from "../../src/state/zone";
import { duration } from "../../src/text/format";
import { loadBylines } from "../../src/views/goals/bylines";
import { formatMoney } from "../../src/views/goals/money";
import { conversionRate, goalRows } from "../../src/views/goals/rows";
import {
  type PeriodSubject,
  countStanding,
  loadUsualPeriod,
  usualSteps,
  valueStanding,
} from "../../src/queries/usual/period";

/** A Wednesday, three days after the clocks of Berlin were set back. */
const NOW = Date.parse("2026-10-28T10:07:00+01:00") / 1_000;

function answer(columns: string[], rows: Cell[][], facts: object = {}): Answer {
  return { columns, rows, facts: { complete: true, missing: [], ...facts } } as unknown as Answer;
}

test.beforeEach(() => setSiteZone("Europe/Berlin"));
test.afterEach(() => setSiteZone("UTC"));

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
  const terms = { filters: [], conversions: "n", converting: "v", revenue: "r" };
  const answers = {
    totals: answer(["n"], [[10]]),
    "totals.revenue": answer(
      ["currency", "r"],
      [
        ["HUF", 1_000],
        ["KWD", 1_234],
      ],
    ),
    origin: answer(
      ["visit_source", "n", "v"],
      [
        ["Google", 6, 5],
        ["(other)", 3, 3],
      ],
      { truncated: true },
    ),
    "origin.revenue": answer(["visit_source", "currency", "r"], [["Google", "HUF", 600]]),
  };
  const rows = goalRows(answers, "origin", "visit_source", terms).map((row) =>
    `${row.remainder ?? row.value} ${row.conversions} ${formatMoney(row.revenue)}`.replaceAll(/\s/g, " "),
  );
  expect(rows).toEqual(["Google 6 HUF 6.00", "All others 4 HUF 4.00 + KWD 1.234"]);
  const partial = { ...answers, origin: answer(["visit_source", "n"], [["Google", 6]], { complete: false }) };
  expect(goalRows(partial, "origin", "visit_source", terms)[1]).toMatchObject({
    remainder: "Not known",
    conversions: 4,
  });
  expect([conversionRate(0, 0, 9), conversionRate(3, 0, 9), conversionRate(3, 3, 2), conversionRate(3, 2, 8)]).toEqual([
    0,
    null,
    null,
    0.25,
  ]);
});

test("bylines of more pages than one query takes are found, back to the day before the range", async () => {
  const urls = Array.from({ length: 41 }, (_, n) => `/${n}`);
  const ask = async ({ from, filters }: Query) =>
    answer(
      ["url", "author", "views"],
      from === "2026-09-28" ? (filters?.[0]?.in ?? []).map((url) => [url, `Author of ${url}`, 1]) : [],
    );
  const schema = { dimensions: ["author"], measures: new Map([["views", "count"]]) };
  const bylines = await loadBylines(
    ask,
    { site: "example.com", audience: "people", schema, range: rangeOf("30d", todayOf(NOW)) },
    urls,
    NOW,
  );
  expect([...bylines.values()].flatMap((byline) => byline?.authors)).toEqual(urls.map((url) => `Author of ${url}`));
});

test("this week is compared until the same time on the clocks, in weeks since the subject began", async () => {
  const totals = new Map([
    ["2026-10-25T23:00 2026-10-28T09:05", [130, 0.51]],
    ["2026-10-18T22:00 2026-10-21T08:05", [120, 0.5]],
    ["2026-10-11T22:00 2026-10-14T08:05", [100, 0.5]],
    ["2026-10-04T22:00 2026-10-07T08:05", [80, 0.5]],
  ]);
  const ask = async ({ from = "", to = "", granularity }: Query) => {
    if (granularity === "1d")
      return answer(
        ["time", "views"],
        [0, 1, 2, 3].map((days) => [dateAfter(from, days), 1]),
      );
    if (granularity === "1h") return answer(["time", "views"], [[from, 7]]);
    return answer(["views", "bounce_rate"], [totals.get(`${from.slice(0, 16)} ${to.slice(0, 16)}`) ?? [0, null]]);
  };
  const range = rangeOf("week", todayOf(NOW));
  const subject: PeriodSubject = {
    site: "example.com",
    count: "views",
    range,
    totals: [{ filters: [], measures: ["views", "bounce_rate"] }],
    charted: "views",
  };
  const period = await loadUsualPeriod(ask, subject, NOW);
  if (!period) throw new Error("there is no usual");
  expect(countStanding(period, "views")).toEqual({ views: 130, low: 90, median: 100, high: 110, verdict: "above" });
  expect(valueStanding(period, (row) => Number(row["bounce_rate"]))?.verdict).toBe("usual");
  const start = range.start ?? 0;
  expect(usualSteps(period, [start, start + 3_600, NOW + 86_400], 0).map((half) => half?.median)).toEqual([
    7,
    0,
    undefined,
  ]);
  expect(usualSteps(period, [start, start + 3_600], 0, true).map((half) => half?.median)).toEqual([7, 7]);
  expect(
    await loadUsualPeriod(ask, { ...subject, range: rangeOf("2026-10-20..2026-10-27", todayOf(NOW)) }, NOW),
  ).toBeNull();
  totals.delete("2026-10-04T22:00 2026-10-07T08:05");
  expect(await loadUsualPeriod(ask, subject, NOW)).toBeNull();
});

test("an amount stays short with many currencies and digits", () => {
  const money = new Map([
    ["GBP", 1],
    ["EUR", 1e11],
    ["USD", 1e11 - 1],
  ]);
  expect(formatMoney(money)).toBe("£0.01 + €1B + $999,999,999.99");
  expect(formatMoney(money.set("JPY", 2))).toBe("€1B + $999,999,999.99 + ¥2 + 1 more");
});
