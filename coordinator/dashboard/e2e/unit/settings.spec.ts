// Sites and corrections of owners, without a browser.

import { expect, test } from "@playwright/test";
import type { Answer } from "../../src/live";
import type { Settings } from "../../src/live/settings";
import { filtersOf } from "../../src/queries";
import { includesSite, knownSites } from "../../src/state/records";
import { appliedCorrections, describeFilters } from "../../src/text/corrections";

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
