// Section with the corrections of a site, the newest first.

import type { OwnerRecord } from "../../live/settings";
import { MoveForm } from "../../parts/changes/move";
import { Opener } from "../../parts/changes/opener";
import { includesSite, listRecords } from "../../state/records";
import { describeFilters, isOngoing } from "../../text/corrections";
import { exact } from "../../text/format";
import { Delete, Head, Row, type SectionProps, signature } from "./section";

export function Corrections({ site, settings }: SectionProps) {
  const corrections = listRecords(settings, "correction").reverse();
  return (
    <>
      <Head about="Corrections change numbers, but no stored event. To hide spam or a test order, an owner chooses “Leave this out” in Traffic or Events.">
        {includesSite(settings.ownerOf, site) &&
          (["page", "host"] as const).map((subject) => (
            <Opener key={subject} label={`A ${subject} has moved`}>
              {(close) => <MoveForm site={site} subject={subject} onClose={close} />}
            </Opener>
          ))}
      </Head>
      {corrections.length === 0 && <p class="setting muted">This site has no corrections.</p>}
      {corrections.map((correction) => (
        <Row
          key={correction.id}
          name={`${correction.summary}: ${correction.reason}`}
          details={[
            describeHidden(correction),
            correction.hidden && isOngoing(correction.hidden) && "also later events",
            signature(correction),
          ]}
        >
          <Delete record={correction} action="Undo" subject={`“${correction.reason}”`}>
            {correction.hidden ? "The events count again." : "Each address has its own row again."}
          </Delete>
        </Row>
      ))}
    </>
  );
}

function describeHidden({ hidden }: OwnerRecord<"correction">): string {
  if (!hidden) return "";
  if (hidden.amount === null) return describeFilters(hidden.filters);
  // An order also has a filter for each dimension that it lacks.
  const filters = describeFilters(hidden.filters.filter((filter) => filter.in?.[0]));
  return hidden.amount > 0 ? `${filters}, ${exact(hidden.amount)} cents` : filters;
}
