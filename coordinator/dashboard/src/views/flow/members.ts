// Members and shards of the cluster, prepared for display.
//
// Earlier members are remembered, so that a missing member stays visible.

import type { Flow, Member } from "../../gen/tidemark/v1/services_pb";
import type { Condition } from "./condition";
import type { Shard } from "./ring-layout";

/** State of a node. */
export type NodeState = "active" | "joining" | "leaving" | "doubtful" | "missing" | "silent";

export interface Node {
  name: string;
  state: NodeState;
  condition: Condition;
  /** Explanation of the state. */
  explanation: string;
  zone: string;
  version: string;
  address: string;
  /** Index of its colour, which never changes. */
  colour: number;
  /** Undefined if the node sent none. */
  status: Status | undefined;
}

export interface Status {
  owned: number;
  ready: number;
  /** Number of blocks that only other owners have. */
  behind: number;
  /** Number of blocks that no commit covers. */
  uncommitted: number;
  /** Start of the oldest bucket with uncommitted blocks, in seconds since the Unix epoch; 0 if there is none. */
  oldestUncommittedS: number;
}

export interface Membership {
  nodes: Node[];
  coordinators: Member[];
  shards: Shard[];
  replication: number;
  /** True if no node is missing, and every shard has all its owners in sync. */
  isStable: boolean;
}

const STATES: Record<NodeState, [Condition, string]> = {
  active: ["fine", "It stores events and answers queries."],
  joining: ["questionable", "It stores events, and answers queries once it has a copy of the other nodes' data."],
  leaving: ["questionable", "It still answers queries, and copies its data to other nodes before it stops."],
  doubtful: ["questionable", "It does not answer. Other nodes take over its shards in a moment."],
  missing: ["fire", "It stopped without a shutdown. Start it again. The findings say if any data is at risk."],
  silent: ["questionable", "It is a member, but its status did not arrive in time."],
};

/** Members of earlier reports. */
export class MemberHistory {
  private readonly last = new Map<string, Member>();
  private readonly colours = new Map<string, number>();

  membership(flow: Flow): Membership {
    const members = flow.members.filter((member) => member.role === "node");
    const present = new Set(members.map((member) => member.id));
    const missing = flow.missing.filter((name) => !present.has(name));
    for (const member of [...members, ...(flow.placement?.nodes ?? [])].reverse()) this.last.set(member.id, member);
    const names = [...present, ...missing].sort((a, b) => a.localeCompare(b, undefined, { numeric: true }));
    for (const name of names) if (!this.colours.has(name)) this.colours.set(name, this.colours.size);
    // A single node is complete without replicas.
    const replication = Math.max(1, Math.min(flow.placement?.replication ?? 1, names.length));
    const shards = shardsOf(flow, replication);
    const byName = new Map(members.map((member) => [member.id, member]));
    return {
      nodes: names.map((name) => this.node(name, byName.get(name))),
      coordinators: flow.members.filter((member) => member.role !== "node"),
      shards,
      replication,
      isStable: missing.length === 0 && shards.every((shard) => lackingOwners(shard) === 0),
    };
  }

  /** Returns the index of a node's colour, or 0 for an unknown node. */
  colour(name: string): number {
    return this.colours.get(name) ?? 0;
  }

  private node(name: string, member: Member | undefined): Node {
    const last = member ?? this.last.get(name);
    const state = member ? stateOf(member) : "missing";
    const [condition, explanation] = STATES[state];
    const facts = { zone: last?.zone ?? "", version: last?.version ?? "", address: last?.address ?? "" };
    return {
      name,
      state,
      condition,
      explanation,
      ...facts,
      colour: this.colour(name),
      status: member && statusOf(member),
    };
  }
}

function stateOf(member: Member): NodeState {
  if (member.doubtful) return "doubtful";
  if (member.state === "joining" || member.state === "leaving") return member.state;
  return member.status ? "active" : "silent";
}

function statusOf({ status }: Member): Status | undefined {
  if (!status) return undefined;
  return {
    owned: status.shardsOwned,
    ready: status.shardsReady,
    behind: Number(status.blocksBehind),
    uncommitted: Number(status.journalBlocks),
    oldestUncommittedS: status.oldestUncommittedS,
  };
}

function shardsOf({ placement }: Flow, replication: number): Shard[] {
  if (!placement) return [];
  const doubtful = new Set(placement.nodes.filter((node) => node.doubtful).map((node) => node.id));
  return placement.owners.map(({ writers, settled }, id) => {
    const owners = writers.map((at, rank) => {
      const node = placement.nodes[at]?.id ?? "";
      return { node, settled: rank < settled && !doubtful.has(node) };
    });
    return { id, owners, lacking: Math.max(0, replication - owners.length) };
  });
}

/** Returns the number of owners that are missing or not in sync. */
export function lackingOwners(shard: Shard): number {
  return shard.lacking + shard.owners.filter((owner) => !owner.settled).length;
}
