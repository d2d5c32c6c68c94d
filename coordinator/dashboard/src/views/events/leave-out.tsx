// Button of owners that hides one order, or another event of the site's own kinds.

import { useState } from "preact/hooks";
import type { StoredEvent } from "../../gen/tidemark/v1/stored_events_pb";
import { LeaveOutForm } from "../../parts/changes/leave-out";
import { Opener } from "../../parts/changes/opener";
import { AUTOMATIC_KINDS, isImportKind } from "../../state/schema";
import { useIsOwner } from "../../state/settings";
import { dateAndTime } from "../../text/format";
import { readableUrl } from "../../text/names";

export function LeaveOutOrder({ stored: { id, event } }: { stored: StoredEvent }) {
  const [isHidden, setHidden] = useState(false);
  const isOwner = useIsOwner(event?.site ?? "");
  if (!event || !isOwner || AUTOMATIC_KINDS.includes(event.kind) || isImportKind(event.kind)) return null;
  if (isHidden) return <span role="status">Left out. The event stays stored, but no longer counts.</span>;
  const timeMs = Number(event.timeMs);
  return (
    <Opener label="Leave this out" class="small-button">
      {(close) => (
        <LeaveOutForm
          site={event.site}
          selection={{ order: { id, time: new Date(timeMs).toISOString() } }}
          example="Test order"
          onHidden={() => setHidden(true)}
          onClose={close}
        >
          The event “<bdi>{event.kind}</bdi>” on <bdi>{readableUrl(event.url)}</bdi>, {dateAndTime(timeMs / 1_000)}.
        </LeaveOutForm>
      )}
    </Opener>
  );
}
