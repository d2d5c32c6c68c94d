// Dialog that makes, lists and revokes the links for people without a token.

import { useEffect, useState } from "preact/hooks";
import { Dialog } from "../../parts/dialog";
import type { Filters } from "../../state/address";
import { useSession } from "../../state/session";
import { siteFormat } from "../../state/zone";
import { LinkForm } from "./form";
import { MadeLink } from "./made";
import { type Reply, type SharedLink, exchangeLinks } from "./requests";
import "./sharing.css";

export function SharingDialog({ site, where, onClose }: { site: string; where: Filters; onClose: () => void }) {
  const isOpenToAll = useSession()?.state === "open";
  const [links, setLinks] = useState<SharedLink[]>();
  const [made, setMade] = useState<Reply>();
  const [problem, setProblem] = useState("");
  const [isBusy, setBusy] = useState(true);

  async function show(request: Promise<Reply | string>): Promise<void> {
    setBusy(true);
    setProblem("");
    const reply = await request;
    setBusy(false);
    if (typeof reply === "string") return setProblem(reply);
    setLinks(reply.links);
    if (reply.path) setMade(reply);
  }

  useEffect(() => void show(exchangeLinks("GET", { site })), [site]);
  const madeLink = links?.find(({ id }) => id === made?.id);
  return (
    <Dialog id="sharing" title={`Share ${site} with others`} onClose={onClose}>
      <p class="muted">
        Anyone with the link sees live traffic without signing in. It shows no goals, revenue, notes or single events.
      </p>
      {isOpenToAll && (
        <p class="band" data-kind="partial">
          This Tidemark has no sign-in, so everyone who can open a link can also see everything else.
        </p>
      )}
      {madeLink && made?.path ? (
        <MadeLink site={site} link={madeLink} path={made.path} onDone={() => setMade(undefined)} />
      ) : (
        <LinkForm
          site={site}
          where={where}
          isBusy={isBusy}
          onSubmit={(link) => void show(exchangeLinks("POST", { site }, link))}
        />
      )}
      <p class="form-error" role="alert">
        {problem}
      </p>
      {links && (
        <section aria-labelledby="sharing-list">
          <h3 id="sharing-list">Active links</h3>
          {links.length === 0 && <p class="muted">This site has no shared links.</p>}
          <ul>
            {[...links].reverse().map((link) => (
              <LinkRow
                key={link.id}
                link={link}
                isBusy={isBusy}
                onRevoke={() => void show(exchangeLinks("DELETE", { site, id: link.id }))}
              />
            ))}
          </ul>
        </section>
      )}
    </Dialog>
  );
}

function LinkRow({ link, isBusy, onRevoke }: { link: SharedLink; isBusy: boolean; onRevoke: () => void }) {
  const [isAsking, setAsking] = useState(false);
  const scope = link.author ? `Author ${link.author}` : link.section ? `Section ${link.section}` : "Whole site";
  const lastDay = siteFormat({ day: "numeric", month: "short", year: "numeric" }).format(Date.parse(link.expires) - 1);
  const hosts = link.origins.map((origin) => origin.replace(/^https?:\/\//, "")).join(", ");
  const action = isAsking ? "Yes, revoke" : "Revoke";
  return (
    <li>
      <div>
        <bdi class="sharing-name">{link.name}</bdi>
        <div class="muted">
          <bdi>{scope}</bdi> · until {lastDay}
          {hosts && ` · embeds on ${hosts}`}
          {link.maker && (
            <>
              {" "}
              · made by <bdi>{link.maker}</bdi>
            </>
          )}
        </div>
      </div>
      <button
        type="button"
        class="quiet-button"
        data-asking={isAsking}
        aria-label={`${action} ${link.name}`}
        disabled={isBusy}
        onBlur={() => setAsking(false)}
        onClick={isAsking ? onRevoke : () => setAsking(true)}
      >
        {action}
      </button>
    </li>
  );
}
