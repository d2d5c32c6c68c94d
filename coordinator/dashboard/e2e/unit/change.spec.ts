// Applying changes to answers, without a browser.

import { expect, test } from "@playwright/test";
import { applyChange, cellsOf, classOf } from "../../src/live/change";

const value = (cell: string | number | null) => ({
  kind:
    cell === null
      ? { case: undefined }
      : typeof cell === "string"
        ? { case: "text", value: cell }
        : { case: "integer", value: BigInt(cell) },
});
const row = (...cells: (string | number | null)[]) => ({ values: cells.map(value) });
const placed = (at: number, ...cells: (string | number | null)[]) => ({ at, row: row(...cells) });
// The code reads only the fields of messages, so plain objects are sufficient.
const change = (fields: object) => ({ added: [], changed: [], gone: [], ...fields }) as never;
const answer = (...rows: (string | number | null)[][]) => ({ columns: ["url", "views"], rows, facts: undefined });

test("a change removes, moves and adds rows", () => {
  const next = applyChange(
    answer(["/a", 9], ["/b", 5], ["/c", 3]),
    change({
      gone: [row("/a")],
      changed: [placed(0, "/c", 7)],
      added: [placed(2, "/d", 1)],
    }),
  );
  expect(next?.rows).toEqual([
    ["/c", 7],
    ["/b", 5],
    ["/d", 1],
  ]);
});

test("the key of a row is its leading texts, and a missing number is null", () => {
  const before = answer(["2026-01-01T00:00:00Z", "/a", null], ["2026-01-01T00:05:00Z", "/a", 2]);
  const next = applyChange(before, change({ changed: [placed(1, "2026-01-01T00:05:00Z", "/a", 3)] }));
  expect(next?.rows).toEqual([
    ["2026-01-01T00:00:00Z", "/a", null],
    ["2026-01-01T00:05:00Z", "/a", 3],
  ]);
  expect(cellsOf(row("x", null) as never)).toEqual(["x", null]);
});

test("replaced classes are removed with all their rows", () => {
  const rows = Array.from({ length: 50 }, (_, at): [string, number] => [`/${at}`, 100 - at]);
  const of = 8;
  const classes = [2, 5];
  const sent = rows.map((cells, at) => ({ cells, at })).filter(({ cells }) => classes.includes(classOf(cells, of)));
  expect(sent.length).toBeGreaterThan(0);
  const next = applyChange(
    answer(...rows),
    change({
      replaced: { of, classes },
      added: sent.map(({ cells, at }) => placed(at, ...cells)),
    }),
  );
  expect(next?.rows).toEqual(rows);
});

test("classes equal those of the server", () => {
  // The same value as in common/model/src/query/change.rs.
  expect(classOf(["a", 1], 0xffffffff)).toBe(0x3224db49);
});

test("a change that does not fit the answer is rejected", () => {
  expect(applyChange(answer(["/a", 1]), change({ added: [placed(3, "/b", 1)] }))).toBeUndefined();
  expect(applyChange(answer(["/a", 1]), change({ replaced: { of: 0, classes: [] } }))).toBeUndefined();
});
