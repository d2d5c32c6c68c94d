// Each parameter of an address keeps its meaning, because people store and share addresses.

import { expect, test } from "@playwright/test";
import { formatAddress, parseAddress } from "../../src/state/address";
import { type Schema, offeredMeasuresOf } from "../../src/state/schema";
import { panelsOf } from "../../src/queries/panels";
import { TestCluster } from "../support/cluster";
import { measureOf } from "../../src/queries";

const SOURCES = "source channel campaign referrer referrer_url visit_source visit_campaign";
/** Own dimensions of a user. All but the first have the name of a default. */
const OWN = "plan tag subdivision reader visit_entry visit_story currency loyalty";
const TABS = {
  sources: SOURCES,
  places: "country subdivision region city language",
  devices: "device browser os request status",
  others: "reader visitor_type",
};
const TABS_OF_BOTS = { bots: "browser", kinds: "request status", places: "country subdivision region city language" };
const VIEWS = "now url flow sites board events compare links authors check dead traffic goals";
const RANGES = "30m 1h 6h 24h today yesterday week 7d month 30d 1y 2y 2026-03-01..2026-03-07";

let cluster: TestCluster;
let schema: Schema;

test.beforeAll(async () => {
  cluster = await TestCluster.single(
    "--add-dimensions",
    "plan,region,language,currency,loyalty",
    "--add-measures",
    "revenue_cents=sum(revenue_cents, purchase)",
  );
  const described = (await (await fetch(cluster.url("/v1/describe"))).json()) as {
    dimensions: string[];
    measures: { name: string; kind: string }[];
  };
  schema = {
    dimensions: described.dimensions,
    measures: new Map(described.measures.map(({ name, kind }) => [name, kind])),
  };
});
test.afterAll(() => cluster.end());

function panelsAt(bookmark: string) {
  const address = parseAddress(bookmark);
  expect(["traffic", "url"], bookmark).toContain(address.view);
  return panelsOf(schema, { ...address, measure: "views", isPage: address.view === "url" });
}

test("each tab opens its list", () => {
  for (const [view, panels] of [
    ["", { ...TABS, content: "section author tag plan title" }],
    ["view=url&url=/a", { ...TABS, content: "title", own: "plan" }],
    ["audience=bots", TABS_OF_BOTS],
  ] as const) {
    for (const [panel, dimensions] of Object.entries(panels)) {
      const shown = dimensions
        .split(" ")
        .map(
          (dimension) => panelsAt(`${view}&panel.${panel}=${dimension}`).find(({ name }) => name === panel)?.dimension,
        );
      expect(shown.join(" "), `${view} ${panel}`).toBe(dimensions);
    }
  }
});

test("an own dimension with the name of a default is offered", () => {
  expect(panelsAt("view=traffic").flatMap(({ dimensions }) => dimensions)).toEqual(
    expect.arrayContaining(OWN.split(" ")),
  );
  expect(panelsAt("panel.content=unknown")).toEqual(panelsAt("view=traffic"));
});

test("the menu of the chart is short, and a bookmark keeps its measure", () => {
  const wide = {
    ...schema,
    measures: new Map([
      ["views", "count"],
      ["load_ms", "distribution"],
      ["revenue_cents", "sum"],
    ]),
  };
  expect(offeredMeasuresOf(wide)).toEqual(["views", "load_ms.p50"]);
  for (const measure of ["revenue_cents", "load_ms.p99"])
    expect(measureOf(wide, parseAddress(`measure=${measure}`))).toBe(measure);
});

test("each parameter keeps its meaning", () => {
  const bookmarks: [string, Record<string, unknown>][] = [
    [
      "site=*&where.country=DE&where.country=AT&every=5000",
      { site: "*", where: { country: ["DE", "AT"] }, every: 5000 },
    ],
    ["measure=load_ms.p95", { view: "traffic", measure: "load_ms.p95" }],
    ["all=1&search=storm", { view: "traffic", all: true, search: "storm" }],
    ["view=url&url=/a%3Fb%3D1", { url: "/a?b=1" }],
    ["view=links&of=/sport", { linksOf: "/sport" }],
    ["range=today&versus=2026-03-03", { view: "traffic", range: "today", versus: "2026-03-03" }],
    ["range=today&versus=week", { versus: "week" }],
    ["view=goals&panel.goal=7&panel.desk=section", { panels: { goal: "7", desk: "section" } }],
  ];
  for (const view of VIEWS.split(" ")) bookmarks.push([`view=${view}`, { view }]);
  for (const range of RANGES.split(" ")) bookmarks.push([`range=${range}`, { view: "traffic", range }]);
  for (const [bookmark, meaning] of bookmarks) {
    const address = parseAddress(bookmark);
    expect(address, bookmark).toMatchObject(meaning);
    expect(parseAddress(formatAddress(address)), bookmark).toEqual(address);
  }
});
