// Head of a printed view: its title, period and filters. On paper, it takes the place of the header and the toolbar.

import { render } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { Address } from "../state/address";
import { fixedRange, rangeOf, rangeProblem, todayOf } from "../state/ranges";
import { useSharedLink } from "../state/shared-link";
import { siteFormat, siteZone } from "../state/zone";
import { FilterText } from "./filter-text";
import { VIEW_TRAITS, applicableFilters } from "./views";
import { isList, shownSites, sitesTitle, splitSites } from "../state/groups";

interface Props {
  title: string;
  address: Address;
}

/** Has content only while the page is printed. The browser does not wait for an update of state, so it renders at once. */
export function ReportHead(props: Props) {
  const place = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const stop = new AbortController();
    addEventListener("beforeprint", () => place.current && render(<Head {...props} />, place.current), stop);
    addEventListener("afterprint", () => place.current && render(null, place.current), stop);
    return () => stop.abort();
  });
  return <div ref={place} />;
}

function Head({ title, address }: Props) {
  const printedAt = Date.now() / 1_000;
  const ofLink = useSharedLink()?.where ?? {};
  const { view, range, audience } = address;
  const site = shownSites(address);
  const today = todayOf(printedAt);
  const hasPeriod = VIEW_TRAITS[view].hasRange && !rangeProblem(range, printedAt);
  const moment = siteFormat({ dateStyle: "medium", timeStyle: "short" }).format(printedAt * 1_000);
  const filters = [ofLink, applicableFilters(address)].filter((where) => Object.keys(where).length > 0);
  return (
    <header class="report-head" data-testid="report-head">
      <h1>
        <bdi>{title}</bdi> · {sitesTitle(site)}
        {audience === "bots" && " · Bots"}
      </h1>
      {isList(site) && <p>{splitSites(site).join(", ")}</p>}
      {hasPeriod && <p>{rangeOf(fixedRange(range, today), today).label}</p>}
      {filters.map((where) => (
        <p key={where}>
          <FilterText where={where} />
        </p>
      ))}
      <p class="muted">
        As of {moment}. All times are those of {siteZone()}.
      </p>
    </header>
  );
}
