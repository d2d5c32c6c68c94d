// Layout of the ring of shards.
//
// Invariant: a shard keeps its slot while owners change, so that the failure and recovery of a node are visible in
// place.

/** Shard with its owners. */
export interface Shard {
  id: number;
  /** Nodes that the shard is written to, the first owner first. */
  owners: Owner[];
  /** Number of missing owners. */
  lacking: number;
}

export interface Owner {
  node: string;
  /** True if the owner is in sync, so that the shard is read from it. */
  settled: boolean;
}

/** Part of the ring: one owner of one shard. */
export interface Arc {
  shard: number;
  /** Position among the owners; 0 is the first one. */
  rank: number;
  /** Undefined for a missing owner. */
  owner: Owner | undefined;
  path: string;
}

/** Range of neighbouring slots with the same first owner. */
export interface NodeRange {
  node: string;
  shards: number;
  /** Position of its middle, as a fraction of a turn clockwise from the top. */
  middle: number;
}

export const RING_RADIUS = 150;
const FIRST_WIDTH = 34;
const OTHER_WIDTH = 17;
const BETWEEN_RANKS = 4;
/** Gap between two arcs, as a fraction of a slot. */
const GAP = 0.12;

/** Order of the shards on the ring. It is kept between placements. */
export class SlotOrder {
  private order: number[] = [];
  private nodes = "";

  /** Returns the shards by slot. The order changes only if the set of nodes has changed and the cluster is stable. */
  arrange(shards: Shard[], isStable: boolean): Shard[] {
    const nodes = [...new Set(shards.flatMap((shard) => shard.owners.map((owner) => owner.node)))].sort().join(" ");
    if (this.order.length !== shards.length || (isStable && nodes !== this.nodes)) {
      this.order = [...shards].sort(byOwners).map((shard) => shard.id);
      this.nodes = nodes;
    }
    const byId = new Map(shards.map((shard) => [shard.id, shard]));
    return this.order.flatMap((id) => byId.get(id) ?? []);
  }
}

function byOwners(a: Shard, b: Shard): number {
  const key = (shard: Shard) => shard.owners.map((owner) => owner.node).join(" ");
  return key(a).localeCompare(key(b), undefined, { numeric: true }) || a.id - b.id;
}

/** Returns the arcs of all shards, with this number of owners each. */
export function arcs(slots: Shard[], replication: number): Arc[] {
  const ranks = Math.max(replication, ...slots.map((shard) => shard.owners.length));
  return slots.flatMap((shard, slot) =>
    Array.from({ length: ranks }, (_, rank) => rank)
      .filter((rank) => rank < shard.owners.length + shard.lacking)
      .map((rank) => ({
        shard: shard.id,
        rank,
        owner: shard.owners[rank],
        path: arcPath(slot / slots.length, (slot + 1 - GAP) / slots.length, ...radii(rank)),
      })),
  );
}

/** Returns the outer and inner radius of a rank. */
function radii(rank: number): [number, number] {
  if (rank === 0) return [RING_RADIUS, RING_RADIUS - FIRST_WIDTH];
  const outer = RING_RADIUS - FIRST_WIDTH - BETWEEN_RANKS - (rank - 1) * (OTHER_WIDTH + BETWEEN_RANKS);
  return [outer, outer - OTHER_WIDTH];
}

/** Converts a fraction of a turn and a radius to coordinates. The centre of the ring is 0, 0. */
export function at(turn: number, radius: number): [number, number] {
  const angle = (turn - 0.25) * 2 * Math.PI;
  return [round(Math.cos(angle) * radius), round(Math.sin(angle) * radius)];
}

function round(length: number): number {
  return Math.round(length * 100) / 100;
}

function arcPath(from: number, to: number, outer: number, inner: number): string {
  const large = to - from > 0.5 ? 1 : 0;
  const [a, b, c, d] = [at(from, outer), at(to, outer), at(to, inner), at(from, inner)];
  return `M${a}A${outer} ${outer} 0 ${large} 1 ${b}L${c}A${inner} ${inner} 0 ${large} 0 ${d}Z`;
}

/** Groups neighbouring slots by first owner. Shards without an owner are left out. */
export function nodeRanges(slots: Shard[]): NodeRange[] {
  const found: (NodeRange & { from: number })[] = [];
  slots.forEach((shard, slot) => {
    const node = shard.owners[0]?.node;
    const last = found.at(-1);
    if (node === undefined) return;
    if (last && last.node === node && last.from + last.shards === slot) last.shards++;
    else found.push({ node, shards: 1, middle: 0, from: slot });
  });
  return found.map(({ node, shards, from }) => ({ node, shards, middle: (from + shards / 2) / slots.length }));
}
