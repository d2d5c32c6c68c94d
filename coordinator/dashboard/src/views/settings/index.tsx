// Settings view: sites, people, tokens, mails, corrections and imports.

import { Refusal, type ViewProps } from "../../parts/problems";
import { Tabs } from "../../parts/tabs";
import { isSite, withPanel } from "../../state/address";
import { includesSite } from "../../state/records";
import type { Schema } from "../../state/schema";
import { useSession } from "../../state/session";
import { useSettings } from "../../state/settings";
import { sentence } from "../../text/format";
import { Corrections } from "./corrections";
import { Imports } from "./imports";
import { Mails } from "./mails";
import { People } from "./people";
import "./settings.css";
import { Sites } from "./sites";
import { Tokens } from "./tokens";

/** Name of the choice in the address. */
const PANEL = "settings";
const POLL_MS = 5_000;
const SECTIONS = [
  { name: "sites", title: "Sites", Content: Sites, needsOwner: false },
  { name: "people", title: "People", Content: People, needsOwner: true },
  { name: "tokens", title: "Tokens", Content: Tokens, needsOwner: true },
  { name: "mails", title: "Mails", Content: Mails, needsOwner: true },
  { name: "corrections", title: "Corrections", Content: Corrections, needsOwner: false },
  { name: "imports", title: "Imports", Content: Imports, needsOwner: true },
] as const;

export function SettingsView(
  props: Pick<ViewProps, "address" | "sites" | "navigate"> & { schema: Schema | undefined },
) {
  const { address, navigate } = props;
  const site = isSite(address.site) ? address.site : "";
  const { settings, problem } = useSettings(site, POLL_MS);
  const isOwner = includesSite(settings?.ownerOf, site);
  const offered = SECTIONS.filter(({ needsOwner }) => isOwner || !needsOwner);
  const { name, title, Content } = offered.find(({ name }) => name === address.panels[PANEL]) ?? SECTIONS[0];
  return (
    <div class="view settings" data-testid="settings-view">
      <div class="url-head">
        <h1>Settings</h1>
        <span class="muted">{site}</span>
      </div>
      {problem !== undefined && <Refusal title="The settings cannot be read." reason={sentence(problem)} />}
      {!settings && problem === undefined && <p role="status">Loading …</p>}
      {settings && (
        <>
          {!isOwner && <ReadOnly />}
          <Tabs
            options={offered.map(({ name, title }) => [name, title])}
            value={name}
            onChoose={(name) => navigate(withPanel(PANEL, name))}
          />
          <section class="panel" aria-label={title}>
            {site === "" && name !== "sites" ? (
              <p class="nothing">{props.sites.length === 0 ? "Add a site first." : "Choose one site above."}</p>
            ) : (
              <Content key={site} {...props} site={site} settings={settings} />
            )}
          </section>
        </>
      )}
    </div>
  );
}

function ReadOnly() {
  return (
    <p class="band" data-kind="note" data-testid="read-only">
      {useSession()?.state === "open" ? (
        <span>
          Without a sign-in there is no owner, so nothing can be changed here. Start with <code>tidemark serve</code>,
          or run <code>tidemark owner</code> for a cluster with tokens.
        </span>
      ) : (
        <span>
          Only an owner of the site can change its settings. On the server, <code>tidemark owner</code> makes a link for
          one.
        </span>
      )}
    </p>
  );
}
