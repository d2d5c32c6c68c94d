// Layout of the ring of shards, without a browser.

import { expect, test } from "@playwright/test";
import { type Shard, SlotOrder, arcs, nodeRanges } from "../../src/views/flow/ring-layout";

const SHARDS = 16;

function shard(id: number, ...owners: string[]): Shard {
  return { id, owners: owners.map((node) => ({ node, settled: true })), lacking: Math.max(0, 2 - owners.length) };
}

/** Assigns owners in rotation, so that neighbouring shards have different ones. */
function shards(nodes: string[]): Shard[] {
  return Array.from({ length: SHARDS }, (_, id) =>
    shard(id, nodes[id % nodes.length] ?? "", nodes[(id + 1) % nodes.length] ?? ""),
  );
}

const ids = (slots: Shard[]) => slots.map(({ id }) => id);

test("shards with the same first owner are neighbours", () => {
  const slots = new SlotOrder().arrange(shards(["n0", "n1", "n2", "n10"]), true);
  expect(nodeRanges(slots).map(({ node, shards }) => [node, shards])).toEqual([
    ["n0", 4],
    ["n1", 4],
    ["n2", 4],
    ["n10", 4],
  ]);
});

test("a shard keeps its slot while a node fails and returns", () => {
  const slots = new SlotOrder();
  const before = ids(slots.arrange(shards(["n0", "n1", "n2"]), true));
  expect(ids(slots.arrange(shards(["n0", "n1"]), false))).toEqual(before);
  expect(ids(slots.arrange(shards(["n0", "n1", "n2"]), true))).toEqual(before);
});

test("a new node changes the order once the cluster is stable", () => {
  const slots = new SlotOrder();
  slots.arrange(shards(["n0", "n1"]), true);
  const after = slots.arrange(shards(["n0", "n1", "n2"]), true);
  expect(nodeRanges(after)).toHaveLength(3);
});

test("a missing owner has an arc", () => {
  const drawn = arcs([shard(0, "n0", "n1"), shard(1, "n0"), shard(2)], 2);
  expect(drawn.map(({ shard, rank, owner }) => [shard, rank, owner?.node])).toEqual([
    [0, 0, "n0"],
    [0, 1, "n1"],
    [1, 0, "n0"],
    [1, 1, undefined],
    [2, 0, undefined],
    [2, 1, undefined],
  ]);
  expect(new Set(drawn.map(({ path }) => path)).size).toBe(drawn.length);
});
