// Cards of edges: the last event, the spool and the refusals of each.

import type { EdgeStatus, StagePart } from "../../gen/tidemark/v1/flow_pb";
import type { Flow } from "../../gen/tidemark/v1/services_pb";
import { ago, counted, exact } from "../../text/format";
import { Badge } from "./badge";
import type { Condition } from "./condition";

/** Returns each edge once. Two nodes can list it for some seconds, and the newer report holds. */
function listEdges({ members }: Flow): EdgeStatus[] {
  const oldestFirst = members
    .flatMap((member) => member.status?.edges ?? [])
    .sort((a, b) => Number(b.reportAgeMs - a.reportAgeMs));
  const byId = new Map(oldestFirst.map((edge) => [edge.id, edge]));
  return [...byId.values()].sort((a, b) => a.address.localeCompare(b.address) || Number(a.id - b.id));
}

function stateOf({ report, isSilent }: EdgeStatus): [Condition, string] {
  if (report?.hasStopped) return ["questionable", "stopped"];
  if (isSilent) return ["fire", "silent"];
  return report?.isSpoolFull ? ["fire", "full"] : ["fine", "running"];
}

/** Shows nothing for a cluster without edges. */
export function Edges({ flow }: { flow: Flow }) {
  const edges = listEdges(flow);
  if (edges.length === 0) return null;
  return (
    <>
      <h2>Edges</h2>
      <ul class="flow-nodes" aria-label="Edges">
        {edges.map((edge) => (
          <EdgeCard key={String(edge.id)} edge={edge} nowMs={flow.timeMs} />
        ))}
      </ul>
    </>
  );
}

function EdgeCard({ edge, nowMs }: { edge: EdgeStatus; nowMs: bigint }) {
  const { address, report, reportAgeMs, isSilent } = edge;
  if (!report) return null;
  const [condition, state] = stateOf(edge);
  const { lastEventMs, spooledEvents, rejectedEvents, refusedRequests } = report;
  return (
    <li class="panel flow-node flow-edge" data-edge={address} data-state={state}>
      <span class="flow-node-head">
        <strong>{address}</strong>
        <Badge condition={condition} word={state} />
      </span>
      {isSilent && <span class="flow-node-why">These numbers are from its last report, {age(reportAgeMs)}.</span>}
      <dl>
        <dt>Last event</dt>
        <dd>{lastEventMs > 0n ? age(nowMs - lastEventMs) : "none since its start"}</dd>
        <dt>Spool</dt>
        <dd>{spooledEvents > 0n ? `${counted(Number(spooledEvents), "events")} on disk` : "empty"}</dd>
        <dt>Rejected events</dt>
        <Reasons parts={rejectedEvents} />
        <dt>Refused requests</dt>
        <Reasons parts={refusedRequests} />
      </dl>
    </li>
  );
}

function age(ms: bigint): string {
  const seconds = Math.max(0, Math.floor(Number(ms) / 1_000));
  return seconds < 60 ? `${seconds} s ago` : ago(seconds);
}

/** Lists the most frequent reason first. */
function Reasons({ parts }: { parts: StagePart[] }) {
  const sorted = [...parts].sort((a, b) => Number(b.count - a.count));
  return (
    <dd>
      {parts.length === 0 && "none since its start"}
      {sorted.map(({ name, count }) => (
        <div key={name}>
          {exact(count)} <code>{name}</code>
        </div>
      ))}
    </dd>
  );
}
