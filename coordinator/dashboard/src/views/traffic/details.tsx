// Lists that few people need every day. Each is one click away, and costs nothing until then.

import { useEffect, useRef } from "preact/hooks";
import type { Answers, Queries } from "../../live";
import { linkTo } from "../../parts/link";
import { Breakdown } from "../../parts/lists/breakdown";
import type { ViewProps } from "../../parts/problems";
import { EVENTS, type Scope, TOP_VALUES, countOf, countQuery, loadOf, valuesQuery } from "../../queries";
import { withPanel } from "../../state/address";
import { AUTOMATIC_KINDS, SITE_SEARCH, hasKinds, isDerivedKind } from "../../state/schema";
import { useSeesEvents } from "../../state/settings";
import type { usePanels } from "./cards";
import { hasReaders, isFiltered, readerQueries } from "./cohorts";
import { Load } from "./load";
import { Readers } from "./readers";
import { ORDER, PANEL, VisitPages, visitPagesQueries, visitTables } from "./visit-pages";
import { IS_SHARED_PAGE } from "../../live/token";

const READERS = { name: "readers", title: "Returning readers" };
const LOAD = { name: "load", title: "Load times" };
/** Lists of clicks, by the kind of their events. */
const CLICKS = [
  { name: "outbound_link", title: "Outbound links" },
  { name: "download", title: "Downloads" },
];
const LINKS = { name: PANEL, dimension: "link_url", dimensions: [], rows: TOP_VALUES };
const SEARCH = { name: "search", title: "Site search" };
const TERMS = { ...LINKS, dimension: SITE_SEARCH };
const OWN_EVENTS = { name: "events", title: "Own events" };
const KINDS = { ...LINKS, dimension: "kind" };

function readChoice(scope: Scope) {
  const { schema, audience, panels, where } = scope;
  const hasClicks = audience === "people" && hasKinds(schema) && schema.dimensions.includes(LINKS.dimension);
  const hasEvents = audience === "people" && hasKinds(schema) && !IS_SHARED_PAGE;
  const hasSearch = audience === "people" && schema.dimensions.includes(SITE_SEARCH);
  const offered = [
    ...(hasEvents ? [OWN_EVENTS] : []),
    ...visitTables(scope),
    ...(hasReaders(scope) ? [READERS] : []),
    ...(hasSearch ? [SEARCH] : []),
    ...(hasClicks ? CLICKS : []),
    ...(loadOf(scope).length > 0 ? [LOAD] : []),
  ];
  const chosen = offered.find(({ name }) => name === panels[PANEL]);
  const clicks = chosen &&
    CLICKS.includes(chosen) && { ...scope, measure: EVENTS, where: { ...where, kind: [chosen.name] } };
  const automatic = [...AUTOMATIC_KINDS, ...CLICKS.map(({ name }) => name)];
  const events = chosen === OWN_EVENTS && { ...scope, measure: EVENTS, where: { ...where, "kind!": automatic } };
  const searches = chosen === SEARCH && {
    ...scope,
    measure: countOf(scope),
    where: { ...where, [`${SITE_SEARCH}!`]: [""] },
  };
  return { offered, chosen, clicks, events, searches };
}

export function detailQueries(scope: Scope, opened: string): Queries {
  const { chosen, clicks, events, searches } = readChoice(scope);
  if (searches) return { searches: valuesQuery(searches, SITE_SEARCH) };
  if (events) return { kinds: valuesQuery(events, KINDS.dimension) };
  if (clicks) return { clicks: valuesQuery(clicks, LINKS.dimension) };
  if (chosen === READERS) return isFiltered(scope) ? {} : readerQueries(scope);
  if (chosen !== LOAD) return visitPagesQueries(scope, opened);
  const load = { ...countQuery(scope), measures: loadOf(scope) };
  return { load, loadSteps: { ...load, granularity: scope.range.granularity } };
}

interface Props extends Pick<ViewProps, "address" | "navigate"> {
  settings: ReturnType<typeof usePanels>;
  answers: Answers;
}

export function Details({ settings: { scope, opened, setOpened }, answers, address, navigate }: Props) {
  const { offered, chosen, clicks, events, searches } = readChoice(scope);
  const seesEvents = useSeesEvents();
  const buttons = useRef<HTMLDivElement>(null);
  // The list opens below the edge of the screen.
  useEffect(() => {
    if (chosen && buttons.current?.matches(":focus-within"))
      buttons.current.nextElementSibling?.scrollIntoView({ block: "nearest" });
  }, [chosen]);
  if (offered.length === 0) return null;
  const list = { isOpened: opened === PANEL, onOpened: setOpened, navigate };
  const { kinds } = answers;
  const toggle = (name: string) =>
    navigate((address) => withPanel(PANEL, name === chosen?.name ? "" : name)(withPanel(ORDER, "")(address)));
  return (
    <>
      <div class="ranges details" role="group" aria-label="Further lists" ref={buttons}>
        {offered.map(({ name, title }) => (
          <button key={name} type="button" aria-pressed={name === chosen?.name} onClick={() => toggle(name)}>
            {title}
          </button>
        ))}
      </div>
      <VisitPages pages={answers["visits.pages"]} address={address} scope={scope} {...list} />
      {chosen === READERS && <Readers answers={answers} scope={scope} />}
      {chosen === LOAD && <Load totals={answers["load"]} answer={answers["loadSteps"]} scope={scope} />}
      {events && (
        <Breakdown
          panel={KINDS}
          heading={OWN_EVENTS.title}
          empty="No events beyond views in this time range. Your pages can send their own, such as add_to_cart."
          link={
            seesEvents ? (kind) => linkTo(address, { view: "events", kind, where: scope.where }, navigate) : undefined
          }
          scope={events}
          dimension={KINDS.dimension}
          answer={kinds && { ...kinds, rows: kinds.rows.filter(([kind]) => !isDerivedKind(String(kind))) }}
          total={null}
          {...list}
        />
      )}
      {searches && (
        <Breakdown
          panel={TERMS}
          heading={SEARCH.title}
          empty="No searches in this time range. They count once an owner has named their parameter in the settings of the site."
          scope={searches}
          dimension={SITE_SEARCH}
          answer={answers["searches"]}
          total={null}
          {...list}
        />
      )}
      {chosen && clicks && (
        <Breakdown
          panel={LINKS}
          heading={chosen.title}
          empty="No such clicks in this time range. The tracker counts them if it has the attribute data-links."
          scope={clicks}
          dimension={LINKS.dimension}
          answer={answers["clicks"]}
          total={null}
          {...list}
        />
      )}
    </>
  );
}
