// Words for missing data, without a browser.

import { expect, test } from "@playwright/test";
import type { Answer } from "../../src/live";
import { completenessOf } from "../../src/answers/completeness";

interface Missing {
  node: string;
  shards: number;
  share: number;
  reason: string;
}

const answer = (...missing: Missing[]) =>
  ({
    columns: [],
    rows: [],
    facts: { complete: missing.length === 0, shardsAsked: 16, shardsAnswered: 16, missing },
  }) as unknown as Answer;
const node = { node: "n1", shards: 5, share: 0.3125, reason: "did not answer within 2s" };
const gap = { node: "", shards: 0, share: 0, reason: "n2 may have the only copy of some events" };

test("a view is complete only if all of its answers are", () => {
  expect(completenessOf({ totals: answer(), series: undefined })).toMatchObject({
    isComplete: true,
    text: "All data is included",
  });
  const partial = completenessOf({ totals: answer(), series: answer(node), hours: answer(node, gap) });
  expect(partial).toEqual({
    isComplete: false,
    text: "About 31.3% of the data is missing",
    reasons: ["n1: did not answer within 2s", "n2 may have the only copy of some events"],
    isTemporary: true,
  });
});

test("an answer without some events is not complete, although all shards answered", () => {
  expect(completenessOf({ totals: answer(gap) })).toMatchObject({
    isComplete: false,
    text: "Some data may be missing",
    isTemporary: false,
  });
});

test("at most five reasons are listed", () => {
  const many = Array.from({ length: 9 }, (_, at) => ({ ...gap, reason: `reason ${at}` }));
  expect(completenessOf({ totals: answer(...many) }).reasons).toEqual([
    ...many.slice(0, 5).map(({ reason }) => reason),
    "4 more reasons",
  ]);
});
