// Header of the page: site, views, readers, connection and theme.

import type { Connection } from "../live";
import { Icon } from "../parts/icon";
import { linkTo } from "../parts/link";
import { Menu } from "../parts/menu";
import { type Address, type ViewName, viewKey } from "../state/address";
import { NARROW, type Navigate, type Theme, useMedia } from "../state/hooks";
import { readerFilters } from "../state/readers";
import type { Schema } from "../state/schema";
import { useSharedLink } from "../state/shared-link";
import { pageOf } from "../text/names";
import { Account } from "./account";
import { ReaderMenu } from "./readers";
import { Share } from "./share";
import { VIEW_TRAITS } from "./views";

/** A page has no tab: it is reached from a table or the search. */
const TABS: ViewName[] = ["now", "traffic", "goals", "authors", "links", "places", "days", "sites"];
/** Numbers of tabs that fit. The others are in the menu. */
const WIDE_TABS = 7;
const PHONE_TABS = 4;
/** Views for the upkeep of a site and of the cluster. */
const TOOLS: ViewName[] = ["dead", "check", "events", "flow", "compare"];
const STATES = { connecting: "Connecting", connected: "Live", lost: "Offline", refused: "No answer" } as const;

interface Props {
  address: Address;
  site: string;
  sites: string[] | undefined;
  /** True if all sites can be seen together. */
  hasAll: boolean;
  navigate: Navigate;
  theme: Theme;
  onTheme: () => void;
  onHelp: () => void;
  connection: Connection;
  schema: Schema | undefined;
}

export function Header({ address, site, sites, hasAll, navigate, theme, onTheme, onHelp, connection, schema }: Props) {
  const { view } = address;
  const isFlow = view === "flow";
  const link = useSharedLink();
  const hasSites = view === "sites" || (hasAll && (sites?.length ?? 0) > 1);
  const offered = [...TABS, ...TOOLS].filter((name) =>
    link ? VIEW_TRAITS[name].isShared : name !== "sites" || hasSites,
  );
  const tabs = offered.slice(0, useMedia(NARROW) ? PHONE_TABS : WIDE_TABS);
  const others = offered.slice(tabs.length);
  return (
    <header class="bar">
      <div class="bar-inner">
        <span class="brand">
          <Logo /> <span class="brand-name">Tidemark</span>
        </span>
        {link ? (
          <b class="site" data-testid="shared-scope">
            {[site, ...Object.values(link.where).flat()].join(" · ")}
          </b>
        ) : (
          <Sites site={site} sites={sites} hasAll={hasAll} navigate={navigate} />
        )}
        <nav class="tabs" aria-label="Views">
          {tabs.map((name) => (
            <ViewLink key={name} view={name} address={address} navigate={navigate} />
          ))}
          {others.length > 0 && (
            <Menu id="tools" summary="More" isCurrent={others.includes(view)}>
              {others.map((name) => (
                <ViewLink key={name} view={name} address={address} navigate={navigate} />
              ))}
              {!link && <OwnVisits home={pageOf(site, "/")} />}
            </Menu>
          )}
        </nav>
        {schema && site !== "" && !VIEW_TRAITS[view].ignoresFilters && (
          <ReaderMenu address={address} schema={schema} navigate={navigate} />
        )}
        <div class="bar-end">
          <span class="state" data-state={connection.state} data-testid="connection">
            {STATES[connection.state]}
          </span>
          {!link && <Share address={{ ...address, site }} hasTimes={VIEW_TRAITS[view].hasRange ?? view === "days"} />}
          {!isFlow && (
            <button
              type="button"
              class="icon-button wide-only"
              aria-label="Full-screen board"
              title="Full-screen board"
              onClick={() => openBoard(navigate)}
            >
              <Icon name="board" />
            </button>
          )}
          <button
            type="button"
            class="icon-button"
            aria-label={theme === "dark" ? "Light colours" : "Dark colours"}
            title={theme === "dark" ? "Light colours" : "Dark colours"}
            onClick={onTheme}
          >
            <svg viewBox="0 0 20 20" fill="none" stroke="currentColor" stroke-width="1.6" aria-hidden="true">
              <circle cx="10" cy="10" r="7" />
              <path d="M10 3a7 7 0 0 1 0 14z" fill="currentColor" />
            </svg>
          </button>
          <button
            type="button"
            class="icon-button wide-only"
            aria-label="Help and keyboard shortcuts"
            title="Help and keyboard shortcuts"
            onClick={onHelp}
          >
            ?
          </button>
          <Account />
        </div>
      </div>
    </header>
  );
}

function ViewLink({ view, address, navigate }: { view: ViewName } & Pick<Props, "address" | "navigate">) {
  return (
    <a
      {...linkTo(address, { view, linksOf: "" }, navigate)}
      aria-current={view === address.view ? "page" : undefined}
      aria-keyshortcuts={viewKey(view)}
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
      <a class="menu-group" href={`${home}#tidemark-ignore`} target="_blank" rel="noreferrer">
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

function Sites({ site, sites, hasAll, navigate }: Pick<Props, "site" | "sites" | "hasAll" | "navigate">) {
  const names = sites ?? [];
  const listed = site === "" || site === "*" || names.includes(site) ? names : [site, ...names];
  if (listed.length === 0) return null;
  return (
    <label class="site">
      <span class="hidden">Site</span>
      <select
        data-testid="site"
        value={site}
        onChange={(event) =>
          navigate(({ where }) => ({
            site: event.currentTarget.value,
            where: readerFilters(where),
            all: false,
            search: "",
          }))
        }
      >
        {listed.map((name) => (
          <option key={name} value={name} selected={name === site}>
            {name}
          </option>
        ))}
        {(hasAll || site === "*") && (
          <option value="*" selected={site === "*"}>
            All sites
          </option>
        )}
      </select>
    </label>
  );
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
