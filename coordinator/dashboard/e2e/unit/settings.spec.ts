// Sites and corrections of owners, without a browser.

import { expect, test } from "@playwright/test";
import type { Answer } from "../../src/live";
import type { Settings } from "../../src/live/settings";
import { filtersOf } from "../../src/queries";
import { parseAddress, toWhere } from "../../src/state/address";
import { includesSite, knownSites } from "../../src/state/records";
import { appliedCorrections, describeFilters, isOngoing } from "../../src/text/corrections";
import { parseAuthors } from "../../src/text/mail-authors";
import { readLogs, selectImport } from "../../src/views/settings/import-list";

test("the menu has added and fixed sites, and no removed one", () => {
  const settings = {
    records: [
      { kind: "site", sites: ["added"] },
      { kind: "removal", sites: ["removed"] },
    ],
    fixed: [{ kind: "site", sites: ["fixed"] }],
  } as unknown as Settings;
  expect(knownSites(["removed", "counted", "added"], settings)).toEqual(["added", "counted", "fixed"]);
});

test("a saved view comes back as the filters that were saved", () => {
  const where = { country: ["DE", "fr"], url: ["/A", "/a"], "tag!": ["ad"], "title*": ["storm", "coast"] };
  expect(toWhere(filtersOf(where))).toEqual(where);
  expect(parseAddress("?where.country=DE&where.country=de").where).toEqual({ country: ["DE"] });
});

test("authors are typed as in a mail, and none is dropped in silence", () => {
  expect(parseAuthors('Ann Lee <ann@example.com>; "Roy, Ben"< ben@example.com >,')).toEqual([
    { name: "Ann Lee", to: "ann@example.com" },
    { name: "Roy, Ben", to: "ben@example.com" },
  ]);
  for (const text of ["", "<a@b.de>", "Ann <a@b.de>, ben@b.de", "ben@b.de, Ann <a@b.de>", "Ann <a@b.de"])
    expect(parseAuthors(text), text).toBeUndefined();
});

test("a right for one site is no right for all", () => {
  expect([includesSite(["*"], "a"), includesSite(["a"], "*"), includesSite(undefined, "a")]).toEqual([
    true,
    false,
    false,
  ]);
});

test("a screen names each correction once", () => {
  const spam = { summary: "Left out", reason: "Spam" };
  const totals = { facts: { corrections: [spam] } } as Answer;
  const urls = { facts: { corrections: [spam, { summary: "Moved", reason: "" }] } } as Answer;
  expect(appliedCorrections({ totals, urls, late: undefined })).toEqual(["Left out: Spam", "Moved"]);
});

test("the filters of a correction read as words", () => {
  expect(describeFilters([])).toBe("All events");
  expect(describeFilters(filtersOf({ "country!": ["DE"], "url*": ["/a"] }))).toBe(
    "Country is not Germany, Page contains /a",
  );
});

test("only a correction without an end is ongoing", () => {
  const ends = ["2027-01-06T00:00:00Z", "2100-01-01T00:00:00Z"];
  expect(ends.map((to) => isOngoing({ from: "2027-01-05T00:00:00Z", to, filters: [] }))).toEqual([false, true]);
});

test("each access log is selected by its name and its days, the newest first", () => {
  const answer = {
    columns: ["time", "access_log", "count()"],
    rows: [
      ["2026-12-30T00:00:00+01:00", "access.log (a1b2c3)", 5],
      ["2026-12-31T00:00:00+01:00", "access.log (a1b2c3)", 2],
      ["2027-01-01T00:00:00+01:00", "access.log (a1b2c3)", 0],
      ["2027-01-01T00:00:00+01:00", "access.log (d4e5f6)", 1],
      ["2027-01-01T00:00:00+01:00", "(other)", 9],
    ],
  } as Answer;
  const logs = readLogs(answer);
  expect(logs.map(({ count }) => count)).toEqual([1, 7]);
  expect(logs.map(selectImport)[1]).toEqual({
    from: "2026-12-30",
    to: "2027-01-01",
    filters: [{ dimension: "access_log", in: ["access.log (a1b2c3)"] }],
  });
});
