// Dialog that makes, lists and revokes the links for people without a token.

import { useEffect, useState } from "preact/hooks";
import { useFocusFallback } from "../../parts/changes/focus";
import { Dialog } from "../../parts/dialog";
import { type Address, toWhere } from "../../state/address";
import type { Schema } from "../../state/schema";
import { useSession } from "../../state/session";
import { siteFormat } from "../../state/zone";
import { sentence } from "../../text/format";
import { FilterText } from "../filter-text";
import { shownFilters } from "../views";
import { LinkForm } from "./form";
import { MadeLink } from "./made";
import { type NewLink, type Reply, type SharedLink, exchangeLinks } from "./requests";
import { isList, sitesTitle } from "../../state/groups";
import "./sharing.css";

interface Props {
  address: Address;
  schema: Schema | undefined;
  onClose: () => void;
}

export function SharingDialog({ address, schema, onClose }: Props) {
  const { site } = address;
  const isOpenToAll = useSession()?.state === "open";
  const [links, setLinks] = useState<SharedLink[]>();
  const [made, setMade] = useState<Reply>();
  const [problem, setProblem] = useState("");

  function show(request: Promise<Reply>): Promise<void> {
    setProblem("");
    return request.then(
      (reply) => setLinks(reply.links),
      (error: Error) => setProblem(sentence(error.message)),
    );
  }

  async function make(link: NewLink): Promise<void> {
    const reply = await exchangeLinks("POST", { site }, link);
    setLinks(reply.links);
    setMade(reply);
  }

  useEffect(() => void show(exchangeLinks("GET", { site })), [site]);
  const madeLink = links?.find(({ id }) => id === made?.id);
  return (
    <Dialog id="sharing" title={`Share ${sitesTitle(site)} with others`} onClose={onClose}>
      <p class="muted">
        Anyone with the link sees live traffic without signing in. It never shows notes or single events.
      </p>
      {isOpenToAll && (
        <p class="band" data-kind="partial">
          This Tidemark has no sign-in, so everyone who can open a link can also see everything else.
        </p>
      )}
      {madeLink && made?.path ? (
        <MadeLink address={address} link={madeLink} path={made.path} onDone={() => setMade(undefined)} />
      ) : (
        <LinkForm key={site} site={site} schema={schema} shown={shownFilters(address)} onSubmit={make} />
      )}
      <p class="form-error" role="alert">
        {problem}
      </p>
      {links && (
        <section aria-labelledby="sharing-list">
          <h3 id="sharing-list">Active links</h3>
          {links.length === 0 && <p class="muted">There are no shared links yet.</p>}
          <ul>
            {[...links].reverse().map((link) => (
              <LinkRow
                key={link.id}
                link={link}
                site={site}
                onRevoke={() => void show(exchangeLinks("DELETE", { site, id: link.id }))}
              />
            ))}
          </ul>
        </section>
      )}
    </Dialog>
  );
}

function LinkRow({ link, site, onRevoke }: { link: SharedLink; site: string; onRevoke: () => void }) {
  const [isAsking, setAsking] = useState(false);
  const button = useFocusFallback();
  const lastDay = siteFormat({ day: "numeric", month: "short", year: "numeric" }).format(Date.parse(link.expires) - 1);
  const hosts = link.origins.map((origin) => origin.replace(/^https?:\/\//, "")).join(", ");
  const namesSites = link.siteCount > 1 || isList(site);
  const others = link.siteCount - link.sites.length;
  const action = isAsking ? "Yes, revoke" : "Revoke";
  return (
    <li>
      <div>
        <bdi class="sharing-name">{link.name}</bdi>
        <div class="muted">
          {link.filters.length > 0 ? <FilterText where={toWhere(link.filters)} /> : "Whole site"}
          {namesSites && ` · ${link.sites.join(", ")}${others > 0 ? ` and ${others} more` : ""}`}
          {link.goals && " · with goals and revenue"} · until {lastDay}
          {hosts && ` · shows on ${hosts}`}
          {link.maker && (
            <>
              {" "}
              · made by <bdi>{link.maker}</bdi>
            </>
          )}
        </div>
        <div role="status">{isAsking && "The link stops working for everyone, and cannot be restored."}</div>
      </div>
      <button
        ref={button}
        type="button"
        class="quiet-button"
        data-asking={isAsking}
        aria-label={`${action} ${link.name}`}
        onBlur={() => setAsking(false)}
        onClick={isAsking ? onRevoke : () => setAsking(true)}
      >
        {action}
      </button>
    </li>
  );
}
