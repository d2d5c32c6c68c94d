// Button of owners that hides the events of the current filters and period.

import { Opener } from "../parts/changes/opener";
import { lazy } from "../parts/lazy";
import { filtersOf } from "../queries";
import { type Address, isSite } from "../state/address";
import { rangeOf, todayOf } from "../state/ranges";
import { useIsOwner } from "../state/settings";
import { describeFilters } from "../text/corrections";
import { applicableFilters } from "./views";

const LeaveOutForm = lazy(async () => (await import("../parts/changes/leave-out")).LeaveOutForm);

export function LeaveOut({ address }: { address: Address }) {
  const { site, view, url, audience } = address;
  const isPage = view === "url" && url !== "";
  // Other views show fewer events than their filters select, or give the filters another meaning.
  if (!useIsOwner(site) || !isSite(site) || (view !== "traffic" && !isPage)) return null;
  // A search narrows only the table of pages, so the button would hide more than it seems to.
  if (!isPage && address.all && address.search !== "") return null;
  const { from, to, words } = rangeOf(address.range, todayOf(Date.now() / 1_000));
  const filters = filtersOf({ ...applicableFilters(address), ...(isPage && { url: [url] }) }, audience);
  return (
    <Opener label="Leave this out" class="small-button toolbar-end">
      {(close) => (
        <LeaveOutForm
          site={site}
          selection={{ events: { from, to, filters } }}
          example="Spam"
          offersOngoing={filters.length > 0}
          onClose={close}
        >
          <b>{describeFilters(filters)}</b>
          <br />
          {site}, {words}
        </LeaveOutForm>
      )}
    </Opener>
  );
}
