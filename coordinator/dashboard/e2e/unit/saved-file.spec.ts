// Names and content of saved files, without a browser.

import { readFileSync } from "node:fs";
import { expect, test } from "@playwright/test";
import { exportPath, parseExport } from "../../src/export/all-rows";
import { csvOf, fileName } from "../../src/export/saved-file";
import { everyStep } from "../../src/answers/series";
import { sheetOf } from "../../src/export/spreadsheet";
import { rangeOf, todayOf } from "../../src/state/ranges";
import { setSiteZone } from "../../src/state/zone";

const NOW = Date.parse("2026-12-23T10:07:30Z") / 1_000;

// Tests of other files may have set another zone in this process.
test.beforeEach(() => setSiteZone("UTC"));

test("the name of a file has site, dates and filters, in any script", () => {
  const name = (range: string, site = "example.com", where = {}) =>
    fileName("Pages", { site, where, audience: "people", range: rangeOf(range, todayOf(NOW)) }, "csv", NOW);
  expect(name("today")).toBe("example.com-Pages-2026-12-23.csv");
  expect(name("7d")).toBe("example.com-Pages-2026-12-17-to-2026-12-23.csv");
  expect(name("yesterday", "*")).toBe("all-sites-Pages-2026-12-22.csv");
  expect(name("1h")).toBe("example.com-Pages-2026-12-23-0907-to-2026-12-23-1007.csv");
  expect(name("2026-12-01..2026-12-03", "उदाहरण.भारत")).toBe("उदाहरण.भारत-Pages-2026-12-01-to-2026-12-03.csv");
  expect(name("today", "例え.jp", { country: ["DE"], section: ["Straße & Verkehr"] })).toBe(
    "例え.jp-Pages-2026-12-23-Germany-Straße-Verkehr.csv",
  );
  expect(name("today", "a.example", { title: ["x".repeat(300)] })).toHaveLength(84);
});

test("a file is UTF-8 for spreadsheets, and its texts are no formulas", () => {
  const rows = ["Straße", "=1+1", " =1+1", "＝SUM(1)", 'a "b", c', "-"].map((title) => ({ title, views: -1 }));
  expect(csvOf(rows)).toBe(
    ["\ufefftitle,views", "Straße,-1", "'=1+1,-1", "' =1+1,-1", "'＝SUM(1),-1", '"a ""b"", c",-1', "'-,-1", ""].join(
      "\r\n",
    ),
  );
});

test("an export of all rows keeps filters for values with commas", () => {
  const filters = [
    { dimension: "title", in: ["Berlin, Germany", 'The "best"', "Rome"] },
    { dimension: "channel", notIn: ["internal"] },
  ];
  const parameters = new URLSearchParams(exportPath({ site: "a.example", measures: ["views"], filters }).split("?")[1]);
  expect(parameters.getAll("filter")).toEqual(['title="Berlin, Germany","The ""best""",Rome', "channel!=internal"]);
});

test("a series has a row for each day, in the time of the site", () => {
  const answer = {
    columns: ["time", "views", "load_ms.p50"],
    rows: [["2026-10-25T00:00:00+02:00", 7, 80]],
    facts: undefined,
  };
  setSiteZone("Europe/Berlin");
  const range = rangeOf("2026-10-24..2026-10-26", todayOf(NOW));
  expect(everyStep(answer, { range, step: 86_400, nowSeconds: NOW }).map((row) => Object.values(row))).toEqual([
    ["2026-10-24T00:00:00+02:00", 0, null],
    ["2026-10-25T00:00:00+02:00", 7, 80],
    ["2026-10-26T00:00:00+01:00", 0, null],
  ]);
});

test("a file has the words of the screen, and times in minutes", () => {
  const scope = {
    audience: "people",
    range: rangeOf("today", todayOf(NOW)),
    schema: { dimensions: ["country"], measures: new Map([["views", "count"]]) },
  } as const;
  expect(
    sheetOf([{ url: "/caf%C3%A9", views: 4, engaged_ms: 360_000, bounce_rate: 0.256, "url.title": "Coffee" }], scope),
  ).toEqual([{ Headline: "Coffee", Page: "/café", Views: 4, "Time per view (minutes)": 1.5, "Bounce rate (%)": 25.6 }]);
  const story = {
    url: "/a",
    "url.tag": "tea, milk",
    "url.published_at": "2026-12-21T08:30:00+01:00",
    "url.section": "",
  };
  expect(sheetOf([story], scope)).toEqual([{ Page: "/a", Published: "2026-12-21 07:30", Tags: "tea, milk" }]);
  expect(sheetOf([{ country: "DE", engaged_ms: 360_000 }], scope)).toEqual([
    { Country: "Germany", "Time spent (minutes)": 6 },
  ]);
  expect(sheetOf([{ time: "2026-12-23T10:05:00Z", "versus.views": 2 }], scope)).toEqual([
    { "Time (UTC)": "2026-12-23 10:05", "Views, a week before": 2 },
  ]);
});

test("texts of an export are read back unchanged", () => {
  expect(parseExport(`title,views\r\n"'=a,\n""b""",1\r\n007,\r\n`, ["title"])).toEqual([
    { title: '=a,\n"b"', views: 1 },
    { title: "007", views: null },
  ]);
});

test("cells are those of the coordinator, and are read back unchanged", () => {
  const cases: [string, string][] = JSON.parse(
    readFileSync(new URL("../../../../tests/data/csv-cells.json", import.meta.url), "utf8"),
  );
  for (const [title, cell] of cases) {
    const csv = `title,views\r\n${cell},4\r\n`;
    expect(csvOf([{ title, views: 4 }])).toBe(`\ufeff${csv}`);
    expect(parseExport(csv, ["title"])).toEqual([{ title, views: 4 }]);
  }
});
