// Decisions by the cause of a gap or an error, without a browser.

import { expect, test } from "@playwright/test";
import { lacksHours } from "../../src/answers/completeness";
import { Cause } from "../../src/gen/tidemark/v1/query_pb";
import type { Answer } from "../../src/live";
import { usualProblem } from "../../src/queries/usual";
import { denialOf } from "../../src/live/refusal";

function withGap(cause: Cause, reason: string): Answer {
  return { facts: { complete: false, missing: [{ node: "", shards: 0, share: 0, reason, cause }] } } as Answer;
}

test("the cause of a gap decides, whatever its text", () => {
  const reworded = withGap(Cause.WHOLE_DAYS_ONLY, "reworded");
  expect(lacksHours(reworded)).toBe(true);
  expect(usualProblem(reworded)).toBe("The hours of these days are no longer stored");
  expect(lacksHours(withGap(Cause.NOT_KEPT, "whole days are gone"))).toBe(false);
});

test("the cause of a denial decides, whatever its message", () => {
  expect(denialOf({ cause: "needs_site", message: "reworded" })).toContain("no access to this site");
  const message = "the link is not valid for this site";
  expect(denialOf({ cause: "other", message })).toBe(message);
});
