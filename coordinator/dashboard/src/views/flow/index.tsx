// Flow view: the stages of the data, the edges, the nodes and the shards.

import { useEffect, useRef, useState } from "preact/hooks";
import type { Flow } from "../../gen/tidemark/v1/services_pb";
import { client } from "../../live";
import { keepOpen } from "../../live/keep-open";
import { Refusal, type ViewProps } from "../../parts/problems";
import { conditionOf, worst } from "./condition";
import { Edges } from "./edges";
import { Findings } from "./findings";
import "./flow.css";
import { MemberHistory } from "./members";
import { Coordinators, Nodes, ShardTable } from "./nodes";
import { RateHistory } from "./rates";
import { Ring } from "./ring";
import { SlotOrder } from "./ring-layout";
import { StageDetails, StageList } from "./stages";

const EVERY_MS = 1_000;

export function FlowView({ onConnection }: Pick<ViewProps, "onConnection">) {
  const [flow, setFlow] = useState<Flow>();
  const [refusal, setRefusal] = useState<string>();
  useEffect(() => {
    return keepOpen({
      open: (signal) => client.watchFlow({ everyMs: EVERY_MS }, { signal }),
      onMessage: (flow) => {
        setFlow(flow);
        onConnection({ state: "connected" });
      },
      onLost: onConnection,
      onRefused: (reason) => {
        setRefusal(reason);
        onConnection({ state: "refused" });
      },
      silenceMs: 5 * EVERY_MS,
    });
  }, [onConnection]);
  if (refusal !== undefined) return <Refusal reason={refusal} />;
  return (
    <div class="view flow">
      <div class="url-head">
        <h1>System</h1>
        <span class="muted">events on their way, and the servers</span>
      </div>
      {flow ? <FlowContent flow={flow} /> : <p role="status">Asking how the data flows …</p>}
    </div>
  );
}

function FlowContent({ flow }: { flow: Flow }) {
  const [chosen, setChosen] = useState<string>();
  const [focus, setFocus] = useState<string>();
  const history = useRef(new MemberHistory());
  const slots = useRef(new SlotOrder());
  const rates = useRef(new RateHistory());
  rates.current.add(flow);
  const membership = history.current.membership(flow);
  const selected = flow.stages.find((stage) => stage.name === chosen) ?? worstStage(flow) ?? flow.stages[0];
  return (
    <>
      <h2 class="hidden">Data flow</h2>
      <StageList stages={flow.stages} rates={rates.current} selected={selected?.name ?? ""} onSelect={setChosen}>
        {selected && <StageDetails stage={selected} />}
      </StageList>
      <Findings findings={flow.findings} />
      <Edges flow={flow} />
      <h2>Nodes and shards</h2>
      <section class="panel flow-cluster" aria-label="Nodes and shards">
        <Ring
          membership={membership}
          slots={slots.current.arrange(membership.shards, membership.isStable)}
          colour={(node) => history.current.colour(node)}
          focus={focus}
        />
        <div>
          <Nodes nodes={membership.nodes} onFocus={setFocus} />
          <Coordinators coordinators={membership.coordinators} />
          <ShardTable shards={membership.shards} />
        </div>
      </section>
    </>
  );
}

/** Returns the default selection: the first stage in the worst condition. */
function worstStage({ stages }: Flow) {
  const found = worst(stages.map((stage) => conditionOf(stage.condition)));
  return stages.find((stage) => conditionOf(stage.condition) === found);
}
