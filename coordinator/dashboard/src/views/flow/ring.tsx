// Ring of all shards: the first owner of each outside, the others inside.
//
// Hatched owners are not in sync yet. A dashed gap is a missing owner. Labels around the ring name the nodes, and the
// table of shards has the same content for screen readers.

import type { Membership, NodeState } from "./members";
import { lackingOwners } from "./members";
import { type Arc, RING_RADIUS, type Shard, arcs, at, nodeRanges } from "./ring-layout";

interface Props {
  membership: Membership;
  /** Shards in the order of their slots. */
  slots: Shard[];
  colour: (node: string) => number;
  /** Highlighted node. */
  focus: string | undefined;
}

/** States in which a node cannot answer for its shards. */
const UNAVAILABLE = new Set<NodeState>(["doubtful", "missing"]);
/** Minimum length of a labelled range, as a fraction of a turn. */
const MIN_LABELLED_TURN = 0.06;

export function Ring({ membership, slots, colour, focus }: Props) {
  const { nodes, shards, replication } = membership;
  const healing = shards.filter((shard) => lackingOwners(shard) > 0).length;
  const gone = new Set<string | undefined>(
    nodes.filter((node) => UNAVAILABLE.has(node.state)).map((node) => node.name),
  );
  const label = `${shards.length} shards with ${replication} ${replication === 1 ? "owner" : "owners"} each, ${healing} of them without all copies`;
  return (
    <svg class="flow-ring" viewBox="-225 -178 450 356" role="img" aria-label={label}>
      <defs>
        {nodes.map((node) => (
          <HatchPattern key={node.name} colour={node.colour} />
        ))}
      </defs>
      {arcs(slots, replication).map((arc) => (
        <ArcPath
          key={`${arc.shard}/${arc.rank}`}
          arc={arc}
          colour={colour}
          focus={focus}
          gone={gone.has(arc.owner?.node)}
        />
      ))}
      {nodeRanges(slots)
        .filter((range) => range.shards / slots.length >= MIN_LABELLED_TURN)
        .map((range) => (
          <NodeLabel key={`${range.node}/${range.middle}`} node={range.node} turn={range.middle} />
        ))}
      <text class="flow-ring-count" y="-4">
        {shards.length}
      </text>
      <text class="flow-ring-word" y="18">
        shards
      </text>
      <text class="flow-ring-state" data-condition={healing > 0 ? "questionable" : "fine"} y="40">
        {healing > 0 ? `? ${healing} without all copies` : "✓ all owners ready"}
      </text>
    </svg>
  );
}

interface ArcPathProps {
  arc: Arc;
  colour: Props["colour"];
  focus: string | undefined;
  /** True if the owner is unavailable. */
  gone: boolean;
}

function ArcPath({ arc, colour, focus, gone }: ArcPathProps) {
  const { owner, shard, rank } = arc;
  const role = rank === 0 ? "first owner" : `owner ${rank + 1}`;
  const said = owner ? `${owner.node}${owner.settled ? "" : ", catching up"}` : "nobody";
  const n = owner ? colour(owner.node) % PALETTE : 0;
  return (
    <path
      class="flow-arc"
      d={arc.path}
      data-owner={owner?.node ?? ""}
      data-settled={owner?.settled ?? false}
      data-gone={gone}
      data-dim={focus !== undefined && owner?.node !== focus}
      style={
        owner && { fill: owner.settled ? `var(--flow-node-${n})` : `url(#flow-hatch-${owner && colour(owner.node)})` }
      }
    >
      <title>{`shard ${shard}, ${role}: ${said}`}</title>
    </path>
  );
}

/** Number of colours for nodes. Further nodes reuse them. */
export const PALETTE = 8;

function HatchPattern({ colour }: { colour: number }) {
  const fill = `var(--flow-node-${colour % PALETTE})`;
  return (
    <pattern
      id={`flow-hatch-${colour}`}
      width="6"
      height="6"
      patternUnits="userSpaceOnUse"
      patternTransform="rotate(45)"
    >
      <rect width="6" height="6" style={{ fill }} opacity="0.25" />
      <rect width="2.5" height="6" style={{ fill }} />
    </pattern>
  );
}

function NodeLabel({ node, turn }: { node: string; turn: number }) {
  const [x, y] = at(turn, RING_RADIUS + 12);
  const side = Math.abs(x) < 30 ? "middle" : x > 0 ? "start" : "end";
  return (
    <text class="flow-ring-node" x={x} y={y + 5} style={{ textAnchor: side }}>
      {node}
    </text>
  );
}
