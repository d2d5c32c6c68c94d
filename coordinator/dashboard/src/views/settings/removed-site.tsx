// Screen in place of the numbers of a site that an owner has removed.

import { useContext } from "preact/hooks";
import { seconds } from "../../answers/answer";
import { linkTo } from "../../parts/link";
import type { ViewProps } from "../../parts/problems";
import { listRecords } from "../../state/records";
import { Installation } from "../../state/settings";
import { dateAndTime } from "../../text/format";

export function RemovedSite({ address, navigate }: Pick<ViewProps, "address" | "navigate">) {
  const removals = listRecords(useContext(Installation), "removal");
  const removal = removals.find(({ sites }) => sites.includes(address.site)) ?? removals[0];
  if (!removal) return null;
  const { sites, created, eraseAt, isErased, canChange } = removal;
  return (
    <section class="first" role="status" data-testid="removed-site">
      <h1>This site was removed</h1>
      <p>
        An owner removed {sites[0]} on {dateAndTime(seconds(created))}.{" "}
        {isErased
          ? "Its events are erased."
          : `An owner of all sites can restore it${eraseAt ? ` until ${dateAndTime(seconds(eraseAt))}` : ""}.`}
      </p>
      {canChange && (
        <p>
          <a {...linkTo(address, { view: "settings", panels: {} }, navigate)}>Open the settings</a>
        </p>
      )}
    </section>
  );
}
