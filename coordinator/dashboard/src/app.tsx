// Frame around the views: header, filters, connection state and keyboard shortcuts.

import { useEffect, useMemo, useState } from "preact/hooks";
import type { Connection } from "./live";
import { NowView } from "./views/now";
import { openSearch } from "./frame/search";
import { lazy } from "./parts/lazy";
import { ConnectionBanner } from "./frame/connection-banner";
import { Header } from "./frame/header";
import { Help } from "./frame/help";
import { FilterChips } from "./frame/filter-chips";
import { Ranges, Versus } from "./frame/ranges";
import { ReportHead } from "./frame/report-head";
import { SHORTCUTS, VIEW_TRAITS, applicableFilters, isInLink, shownFilters } from "./frame/views";
import { readableUrl } from "./text/names";
import { Refusal } from "./parts/problems";
import { shownText } from "./text/shown-text";
import { type Address, type Filters, isSite, toggleFilter } from "./state/address";
import { type Navigate, useAddress, useSchema, useSiteFacts, useSites, useTheme } from "./state/hooks";
import { focusFilters } from "./parts/focus";
import { linkTo } from "./parts/link";
import { hasMinutes, hidesMinutes } from "./queries/few-readers";
import { rangeOf, rangeProblem, todayOf } from "./state/ranges";
import type { Schema } from "./state/schema";
import { useSharedLink } from "./state/shared-link";
import { listedSites, useBusiestSite } from "./state/sites";
import { Icon } from "./parts/icon";
import { siteZone } from "./state/zone";
import { LeaveOut } from "./frame/leave-out";
import { knownSites, listRecords } from "./state/records";
import { Installation, useInstallation, useIsOwner } from "./state/settings";
import { hasSeveral, isList, shownSites, splitSites } from "./state/groups";

const FilterForm = lazy(async () => (await import("./frame/filter-form")).FilterForm);
const SavedViews = lazy(async () => (await import("./frame/saved-views")).SavedViews);
const Basis = lazy(async () => (await import("./frame/basis")).Basis);
const FirstEvent = lazy(async () => (await import("./views/setup/first-event")).FirstEvent);
const TrafficView = lazy(async () => (await import("./views/traffic")).TrafficView);
const UrlView = lazy(async () => (await import("./views/url")).UrlView);
const ChooseUrl = lazy(async () => (await import("./views/url")).ChooseUrl);
const GoalsView = lazy(async () => (await import("./views/goals")).GoalsView);
const BoardView = lazy(async () => (await import("./views/sites/board")).BoardView);
const SitesView = lazy(async () => (await import("./views/sites")).SitesView);
const CompareView = lazy(async () => (await import("./views/compare")).CompareView);
const LinksView = lazy(async () => (await import("./views/links")).LinksView);
const CheckView = lazy(async () => (await import("./views/check")).CheckView);
const AuthorsView = lazy(async () => (await import("./views/authors")).AuthorsView);
const DeadLinksView = lazy(async () => (await import("./views/dead-links")).DeadLinksView);
const EventsView = lazy(async () => (await import("./views/events")).EventsView);
const FlowView = lazy(async () => (await import("./views/flow")).FlowView);
const SettingsView = lazy(async () => (await import("./views/settings")).SettingsView);
const FirstSite = lazy(async () => (await import("./views/settings/first-site")).FirstSite);
const RemovedSite = lazy(async () => (await import("./views/settings/removed-site")).RemovedSite);

const NO_SITES: string[] = [];
const CONNECTING: Connection = { state: "connecting" };
const REFUSED: Connection = { state: "refused" };

export function App() {
  const [wanted, navigate] = useAddress();
  const link = useSharedLink();
  const address: Address = link
    ? {
        ...wanted,
        site: splitSites(link.site).includes(wanted.site) ? wanted.site : link.site,
        view: isInLink(wanted.view, link) ? wanted.view : "now",
      }
    : wanted;
  const [theme, toggleTheme] = useTheme();
  const { sites, calendars, isComplete, isUnreachable, refusal: refusalOfSites, refresh } = useSites(address.site);
  const whole = useSchema();
  const described = useMemo(() => (link && whole ? withoutGoalDimensions(whole) : whole), [whole, link]);
  const [streamed, setConnection] = useState<Connection>(CONNECTING);
  const [isHelping, setHelping] = useState(false);
  const [isFiltering, setFiltering] = useState(false);
  const busiest = useBusiestSite(address.site ? [] : listedSites(sites ?? []), described);
  const settings = useInstallation();
  const known = useMemo(() => knownSites(sites ?? [], settings), [sites, settings]);
  const site = address.site || busiest || (sites?.length === 0 && known[0]) || "";
  const zone = useSiteFacts(
    shownSites({ ...address, site }),
    described,
    busiest && !address.site ? calendars : [],
    isSite(site) && sites?.includes(site) === false,
  );
  const kind = zone?.kind ?? "stories";
  const ofView = address.view === "goals" ? whole : described;
  const schema = useMemo(
    () => ofView && { ...ofView, lacksStories: kind !== "stories", lacksAuthors: kind === "plain" },
    [ofView, kind],
  );
  const refusal = asksQueries(address, site) ? (zone?.refusal ?? refusalOfSites) : undefined;
  // The site has no events, so no query is opened. The list lacks sites that the token is not valid for as well.
  const isMissing = isSite(site) && sites?.includes(site) === false && zone !== undefined && zone.refusal === undefined;
  const isEmpty = !link && sites !== undefined && isComplete && (sites.length === 0 || isMissing);
  const removed = listRecords(settings, "removal").map(({ sites: [name] }) => name);
  const isRemoved =
    removed.includes(site) || (isEmpty && site === "" && removed.length > 0 && !settings?.ownerOf.includes("*"));
  useKeys(navigate, toggleTheme, setHelping);
  // The busiest site changes, so a link without a site would change its meaning.
  useEffect(() => {
    if (address.site === "" && site !== "") navigate({ site }, "replace");
  }, [address.site, site]);
  useEffect(() => setConnection(CONNECTING), [address.view]);
  // The list of sites may have changed during an outage, so its end renews the list.
  useEffect(() => (streamed.state === "lost" ? refresh : undefined), [streamed.state]);
  useEffect(() => {
    document.title = shownText(`${titleOf(address)}${site === "" || hasSeveral(site) ? "" : ` · ${site}`} · Tidemark`);
  }, [address.view, address.url, site]);
  // State for views without a stream.
  const polled: Connection = { state: isUnreachable ? "lost" : sites ? "connected" : "connecting" };
  const connection =
    refusal !== undefined ? REFUSED : hasStream(address, site, isEmpty || isRemoved) ? streamed : polled;
  const { hasRange } = VIEW_TRAITS[address.view];
  const isBoard = address.view === "board";
  const where = applicableFilters(address);
  function setFilters(where: Filters) {
    focusFilters();
    navigate({ where });
  }
  return (
    <Installation.Provider value={settings}>
      {!isBoard && (
        <>
          <a class="skip" href="#main">
            Skip to the numbers
          </a>
          <Header
            address={address}
            site={site}
            sites={known}
            navigate={navigate}
            theme={theme}
            onTheme={toggleTheme}
            onHelp={() => setHelping(true)}
            connection={connection}
            schema={schema}
          />
        </>
      )}
      <main class={isBoard ? "page board-page" : "page"} id="main" tabIndex={-1}>
        {zone && <ReportHead title={titleOf(address)} address={{ ...address, site }} />}
        <ConnectionBanner connection={connection} />
        {!isBoard && !isEmpty && !isRemoved && (
          <div class="toolbar">
            {hasRange && <Ranges range={address.range} navigate={navigate} />}
            {address.view === "traffic" && zone && <Versus key={siteZone()} address={address} navigate={navigate} />}
            {hasRange && (
              <button
                type="button"
                id="filter"
                class="quiet-button with-icon"
                aria-expanded={isFiltering}
                onClick={() => setFiltering(!isFiltering)}
              >
                <Icon name="filter" /> Filter
              </button>
            )}
            {hasRange && isFiltering && schema && (
              <FilterForm
                address={{ ...address, site }}
                schema={link ? withoutGoalDimensions(schema) : schema}
                navigate={navigate}
                onClose={() => setFiltering(false)}
              />
            )}
            {hasRange && isFiltering && !link && (
              <SavedViews
                address={{ ...address, site }}
                known={known}
                onChoose={(view) => {
                  focusFilters();
                  navigate(view);
                  setFiltering(false);
                }}
              />
            )}
            <FilterChips
              where={where}
              onToggle={(dimension, value) => setFilters(toggleFilter(address.where, dimension, value))}
              onClear={() => setFilters({})}
            />
            <LeaveOut address={{ ...address, site }} />
          </div>
        )}
        <View
          // A new zone must not close a dialog of the settings.
          key={address.view === "settings" ? "" : siteZone()}
          hasZone={zone !== undefined}
          refusal={refusal}
          address={{ ...address, site }}
          schema={schema}
          sites={sites}
          known={known}
          isEmpty={isEmpty}
          isRemoved={isRemoved}
          navigate={navigate}
          onConnection={setConnection}
        />
        {link?.showsBasis && zone && hasRange && !problemOf(address) && !isWithheld(address) && (
          <Basis
            key={siteZone()}
            range={address.range}
            isNarrowed={site !== link.site || Object.keys(shownFilters(address)).length > 0}
          />
        )}
      </main>
      {isHelping && <Help onClose={() => setHelping(false)} />}
    </Installation.Provider>
  );
}

/** Returns true if the view needs the permission for queries. Events and the state of the system have their own. */
function asksQueries({ view }: Address, site: string): boolean {
  return view !== "flow" && view !== "check" && view !== "settings" && (view !== "events" || site === "");
}

/** Returns true if the current view has a stream. */
function hasStream(address: Address, site: string, isEmpty: boolean): boolean {
  const { view, url } = address;
  if (view === "flow") return true;
  if (view === "compare" || view === "check" || view === "settings") return false;
  if (view === "events" && isList(site)) return false;
  if (problemOf(address) || isWithheld(address)) return false;
  return !isEmpty && site !== "" && (view !== "url" || url !== "");
}

interface ViewOptions {
  address: Address;
  schema: Schema | undefined;
  sites: string[] | undefined;
  /** The same with the sites that have no events yet. */
  known: string[];
  isEmpty: boolean;
  isRemoved: boolean;
  hasZone: boolean;
  /** Reason of the server for not answering queries about the site. */
  refusal: string | undefined;
  navigate: Navigate;
  onConnection: (connection: Connection) => void;
}

function View(props: ViewOptions) {
  const { address, schema, sites, known, isEmpty, isRemoved, hasZone, refusal, navigate, onConnection } = props;
  const canAddSites = useIsOwner("*");
  if (address.view === "settings")
    return <SettingsView address={address} schema={schema} sites={known} navigate={navigate} />;
  if (address.view === "flow") return <FlowView onConnection={onConnection} />;
  if (isRemoved && address.view !== "sites") return <RemovedSite address={address} navigate={navigate} />;
  if (address.view === "check") return <CheckView site={address.site} navigate={navigate} />;
  if (refusal !== undefined) return <Refusal reason={refusal} />;
  if (isEmpty && canAddSites && !known.includes(address.site))
    return <FirstSite address={address} sites={known} navigate={navigate} />;
  if (isEmpty)
    return <FirstEvent address={address} schema={schema} isAlone={sites?.length === 0} navigate={navigate} />;
  if (address.site === "" || !schema || !hasZone) return <p role="status">Loading …</p>;
  const problem = problemOf(address);
  if (problem) return <Refusal title="This time range cannot be shown." reason={problem} />;
  if (isWithheld(address)) return <HoursOnly address={address} navigate={navigate} />;
  const options = { address, schema, sites: sites ?? NO_SITES, navigate, onConnection };
  if (address.view === "sites") return <SitesView {...options} />;
  if (address.view === "board") return <BoardView {...options} />;
  if (address.view === "now") return <NowView {...options} />;
  if (address.view === "traffic") return <TrafficView {...options} />;
  if (address.view === "goals") return <GoalsView {...options} />;
  if (address.view === "links") return <LinksView {...options} />;
  if (address.view === "dead") return <DeadLinksView {...options} />;
  if (address.view === "authors") return <AuthorsView {...options} />;
  if (address.view === "compare") return <CompareView key={address.site} site={address.site} />;
  if (address.view === "events" && isList(address.site)) return <p class="panel">Choose one site to see its events.</p>;
  if (address.view === "events") return <EventsView {...options} />;
  if (address.url === "") return <ChooseUrl {...options} />;
  return <UrlView {...options} />;
}

/** A link with goals has these dimensions only for their conversions. */
function withoutGoalDimensions(schema: Schema): Schema {
  return { ...schema, dimensions: schema.dimensions.filter((name) => name !== "visit_story" && name !== "currency") };
}

function problemOf({ view, range }: Address): string | undefined {
  return VIEW_TRAITS[view].hasRange && rangeProblem(range, Date.now() / 1_000);
}

/** Returns true if the view has minutes that a shared link may not show. */
function isWithheld({ view, range, where }: Address): boolean {
  if (!hidesMinutes(where)) return false;
  if (!VIEW_TRAITS[view].hasRange) return true;
  const now = Date.now() / 1_000;
  return hasMinutes(rangeOf(range, todayOf(now)), now);
}

function HoursOnly({ address, navigate }: Pick<ViewOptions, "address" | "navigate">) {
  const view = VIEW_TRAITS[address.view].hasRange ? address.view : "traffic";
  return (
    <p class="band" data-kind="note" role="status" data-testid="hours-only">
      <span>
        A shared link shows a city or a campaign only by the hour, because minutes could reveal what one person reads.
      </span>
      <a {...linkTo(address, { view, range: "24h" }, navigate)}>Show the last 24 hours</a>
    </p>
  );
}

function titleOf({ view, url }: Address): string {
  return view === "url" ? readableUrl(url) || "Page" : VIEW_TRAITS[view].title;
}

/** Handles keyboard shortcuts, except while the user types or fills in a dialog. */
function useKeys(navigate: Navigate, onTheme: () => void, onHelp: (isOpen: boolean) => void): void {
  useEffect(() => {
    const pressed = (event: KeyboardEvent) => {
      const { target, key } = event;
      if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog:not(.help)")) return;
      if (target instanceof HTMLElement && target.matches("input")) {
        if (key === "Escape") target.blur();
        return;
      }
      const shortcut = SHORTCUTS.find(([name]) => name === key);
      if (shortcut) navigate(shortcut[1]);
      else if (key === "t") onTheme();
      else if (key === "?") onHelp(true);
      else if (key === "/") {
        event.preventDefault();
        void openSearch(navigate);
      }
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  });
}
