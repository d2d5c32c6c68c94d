// Stages of the data flow: a card for each, and details of the selected one.

import { type ComponentChildren, Fragment } from "preact";
import type { Stage } from "../../gen/tidemark/v1/flow_pb";
import { exact } from "../../text/format";
import { Badge } from "./badge";
import { conditionOf } from "./condition";
import { compact, lag, rate } from "./format";
import { RateLine, type RateHistory } from "./rates";

/**
 * Classes of stages that are no step on the way: branches in which events end, and stages that only some clusters have.
 */
const CLASSES: Record<string, string> = {
  rejected: "flow-branch",
  duplicate: "flow-branch",
  delivered: "flow-aside",
  exchanged: "flow-aside",
};

interface Props {
  stages: Stage[];
  rates: RateHistory;
  /** Name of the selected stage. */
  selected: string;
  onSelect: (name: string) => void;
  /** Details of the selected stage. On a narrow screen they follow its card. */
  children: ComponentChildren;
}

/** Lists the stages from left to right, or from top to bottom on a narrow screen. */
export function StageList({ stages, rates, selected, onSelect, children }: Props) {
  return (
    <ol class="flow-way" aria-label="Stages of the data flow">
      {stages.map((stage) => (
        <Fragment key={stage.name}>
          <li class={CLASSES[stage.name] ?? "flow-step"} data-stage={stage.name} data-moving={stage.perSecond > 0}>
            <Card stage={stage} rates={rates.of(stage.name)} selected={stage.name === selected} onSelect={onSelect} />
          </li>
          {stage.name === selected && <li class="flow-full">{children}</li>}
        </Fragment>
      ))}
    </ol>
  );
}

interface CardProps {
  stage: Stage;
  rates: number[];
  selected: boolean;
  onSelect: Props["onSelect"];
}

function Card({ stage, rates, selected, onSelect }: CardProps) {
  const condition = conditionOf(stage.condition);
  const select = () => onSelect(stage.name);
  return (
    <button
      type="button"
      class="flow-card"
      data-condition={condition}
      aria-pressed={selected}
      aria-controls="flow-stage"
      onClick={select}
      onFocus={select}
    >
      <span class="flow-card-head">
        <span class="flow-card-name">{stage.name}</span>
        <Badge condition={condition} />
      </span>
      <span class="flow-card-count" title={`${exact(stage.count)} ${stage.unit}`}>
        {compact(stage.count)} <small>{stage.unit}</small>
      </span>
      <span class="flow-card-foot">
        <span>{rate(stage.perSecond)}</span>
        {stage.lagMs !== undefined && <span>{lag(stage.lagMs)}</span>}
      </span>
      <RateLine rates={rates} />
    </button>
  );
}

/** Names of the parts of a stage, except for those by node. */
const PARTS: Record<string, string> = { rejected: "By reason", delivered: "By destination", exchanged: "By region" };

/** What a stage's number says, why it is as it is, and what it is made of. */
export function StageDetails({ stage }: { stage: Stage }) {
  const condition = conditionOf(stage.condition);
  const parts = [...stage.parts].sort((a, b) => Number(b.count - a.count) || a.name.localeCompare(b.name));
  const largest = Number(parts[0]?.count ?? 0n);
  return (
    <section id="flow-stage" class="panel flow-stage" data-condition={condition} aria-label={`${stage.name}, in full`}>
      <h3>
        {stage.name} <Badge condition={condition} />
      </h3>
      <p>{stage.explanation}</p>
      {parts.length > 0 && (
        <table class="flow-parts">
          <caption>{PARTS[stage.name] ?? "By node"}</caption>
          <tbody>
            {parts.map((part) => (
              <tr key={part.name}>
                <th scope="row">{part.name.replaceAll("_", " ")}</th>
                <td class="flow-bar" aria-hidden="true">
                  <span style={{ width: `${largest > 0 ? (Number(part.count) / largest) * 100 : 0}%` }} />
                </td>
                <td class="flow-number">{exact(part.count)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </section>
  );
}
