// Header of the page: site, views, readers, connection and theme.

import type { Connection } from "../live";
import { IconButton } from "../parts/icon";
import { linkTo } from "../parts/link";
import { Menu } from "../parts/menu";
import { listedSites } from "../state/sites";
import type { Address, ViewName } from "../state/address";
import { NARROW, type Navigate, type Theme, useMedia } from "../state/hooks";
import type { Schema } from "../state/schema";
import { useIsOperator, useSeesEvents } from "../state/settings";
import { useSharedLink } from "../state/shared-link";
import { duration } from "../text/format";
import { pageOf } from "../text/names";
import { Account } from "./account";
import { FilterText } from "./filter-text";
import { ReaderMenu } from "./readers";
import { Share } from "./share";
import { SHORTCUTS, VIEW_TRAITS, isInLink } from "./views";
import { isList } from "../state/groups";
import { SiteMenu } from "./site-menu";

/** A page has no tab: it is reached from a table or the search. */
const FOR_EDITORS: ViewName[] = ["now", "traffic", "goals", "authors", "links", "sites", "dead"];
/** Numbers of tabs that fit. The others are in the menu. */
const WIDE_TABS = 5;
const PHONE_TABS = 4;
/** Views for the upkeep of a site and of the cluster. */
const FOR_OPERATORS: ViewName[] = ["settings", "check", "events", "flow", "compare"];
/** Views that read single events. */
const OF_EVENTS: ViewName[] = ["check", "events"];
const STATES = { connecting: "Connecting", connected: "Live", lost: "Offline", refused: "No answer" } as const;

interface Props {
  address: Address;
  site: string;
  sites: readonly string[];
  navigate: Navigate;
  theme: Theme;
  onTheme: () => void;
  onHelp: () => void;
  connection: Connection;
  schema: Schema | undefined;
}

export function Header({ address, site, sites, navigate, theme, onTheme, onHelp, connection, schema }: Props) {
  const { view } = address;
  const link = useSharedLink();
  const isOperator = useIsOperator();
  const seesEvents = useSeesEvents();
  const tools = FOR_OPERATORS.filter((name) => (OF_EVENTS.includes(name) ? seesEvents : isOperator || name !== "flow"));
  const hasSites = view === "sites" || listedSites(sites).length > 1;
  const useful = FOR_EDITORS.filter((name) => name !== "authors" || name === view || !schema?.lacksAuthors);
  const offered = useful.filter((name) => (link ? isInLink(name, link) : name !== "sites" || hasSites));
  const room = useMedia(NARROW) ? PHONE_TABS : WIDE_TABS;
  const tabs = offered.filter((name) => FOR_EDITORS.indexOf(name) < room);
  const others = offered.slice(tabs.length);
  const viewLink = (name: ViewName) => <ViewLink key={name} view={name} address={address} navigate={navigate} />;
  return (
    <header class="bar">
      <div class="bar-inner">
        <span class="brand">
          <Logo /> <span class="brand-name">Tidemark</span>
        </span>
        {(!link || isList(link.site)) && (
          <SiteMenu site={site} where={address.where} sites={sites} navigate={navigate} />
        )}
        {link && (
          <b class="site" data-testid="shared-scope">
            {!isList(link.site) && `${site}${Object.keys(link.where).length > 0 ? " · " : ""}`}
            <FilterText where={link.where} />
          </b>
        )}
        <nav class="tabs" aria-label="Views">
          {tabs.map(viewLink)}
          {!link && (
            <Menu id="tools" summary="More" isCurrent={[...others, ...FOR_OPERATORS].includes(view)}>
              {seesEvents && <span class="menu-heading">For editors</span>}
              {others.map(viewLink)}
              <OwnVisits home={pageOf(site, "/")} />
              {seesEvents && <span class="menu-heading menu-group">For operators</span>}
              {tools.map(viewLink)}
            </Menu>
          )}
        </nav>
        {schema && site !== "" && !VIEW_TRAITS[view].ignoresFilters && (
          <ReaderMenu address={address} schema={schema} navigate={navigate} />
        )}
        <div class="bar-end">
          <span class="state" data-state={connection.state} data-testid="connection">
            {connection.state === "connected" && connection.delayMs
              ? `Up to ${duration(connection.delayMs)} late`
              : STATES[connection.state]}
          </span>
          {!link && (
            <Share
              address={{ ...address, site }}
              known={sites}
              schema={schema}
              hasTimes={VIEW_TRAITS[view].hasRange ?? false}
            />
          )}
          <IconButton name="board" label="Full-screen board" class="wide-only" onClick={() => openBoard(navigate)} />
          <IconButton name="theme" label={theme === "dark" ? "Light colours" : "Dark colours"} onClick={onTheme} />
          <IconButton name="help" label="Help and keyboard shortcuts" class="wide-only" onClick={onHelp} />
          <Account />
        </div>
      </div>
    </header>
  );
}

function ViewLink({ view, address, navigate }: { view: ViewName } & Pick<Props, "address" | "navigate">) {
  return (
    <a
      {...linkTo(address, { view, linksOf: "", kind: "" }, navigate)}
      aria-current={view === address.view ? "page" : undefined}
      aria-keyshortcuts={SHORTCUTS.find(([, target]) => target.view === view)?.[0]}
    >
      {VIEW_TRAITS[view].title}
    </a>
  );
}

/** Only the site's own pages can set the switch in this browser, so its tracker does it, and confirms. */
function OwnVisits({ home }: { home: string | undefined }) {
  if (home === undefined) return null;
  return (
    <>
      <a href={`${home}#tidemark-ignore`} target="_blank" rel="noreferrer">
        Leave my visits out
      </a>
      <a href={`${home}#tidemark-count`} target="_blank" rel="noreferrer">
        Count my visits again
      </a>
    </>
  );
}

/** Opens the board on the whole screen, if the browser allows it. */
function openBoard(navigate: Navigate): void {
  document.documentElement.requestFullscreen?.().catch(() => undefined);
  navigate({ view: "board" });
}

/** Logo: waves, and the line that they reached. */
export function Logo() {
  return (
    <svg
      viewBox="0 0 20 20"
      fill="none"
      stroke="currentColor"
      stroke-width="2"
      stroke-linecap="round"
      aria-hidden="true"
    >
      <path d="M2 5h16" />
      <path d="M2 11c2.7-3 5.3-3 8 0s5.3 3 8 0" />
      <path d="M2 16c2.7-3 5.3-3 8 0s5.3 3 8 0" opacity="0.5" />
    </svg>
  );
}
