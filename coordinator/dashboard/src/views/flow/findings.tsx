// Conditions of the cluster that need attention, as the coordinator has judged them.

import { type Finding, Severity } from "../../gen/tidemark/v1/flow_pb";
import { Badge } from "./badge";

/** Lists the findings, the most severe first. Shows nothing for a healthy cluster. */
export function Findings({ findings }: { findings: Finding[] }) {
  if (findings.length === 0) return null;
  return (
    <>
      <h2>Findings</h2>
      <ul class="panel flow-findings" aria-label="Findings">
        {findings.map(({ condition, member, severity, problem, remedy }) => (
          <li key={`${condition} ${member}`} data-finding={condition}>
            {severity === Severity.NOTICE ? (
              <small>Notice</small>
            ) : (
              <Badge condition={severity === Severity.CRITICAL ? "fire" : "questionable"} />
            )}
            <span>
              <strong>{problem}</strong> {remedy}
            </span>
          </li>
        ))}
      </ul>
    </>
  );
}
