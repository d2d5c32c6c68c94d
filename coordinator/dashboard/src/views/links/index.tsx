// Homepage view: the links that readers follow in these minutes, on the homepage or any other page.

import { useEffect, useMemo } from "preact/hooks";
import { useLive } from "../../live";
import { useScope } from "../traffic/scope";
import { figure } from "../../answers/answer";
import { AnswerFacts, Gap, errorOf } from "../../parts/facts";
import { NONE, exact, share } from "../../text/format";
import { pageOf, readableUrl } from "../../text/names";
import { Problems, type ViewProps, useConnectionReport } from "../../parts/problems";
import { formatAddress } from "../../state/address";
import { bookmarklet, openOverlay, serveOverlay } from "./overlay";
import { LinksPanel } from "./panel";
import { type Answers, followedLinks, hasLinks, linkQueries, shareOfReaders } from "./queries";
import { RECENT, risingQueries, risingStories, since } from "./recent";

const MAX_LINKS = 25;
const NO_FILTERS = {};

export function LinksView(props: ViewProps) {
  const { address, schema } = props;
  if (hasLinks(schema, address.site)) return <Links {...props} />;
  return (
    <section class="panel choose">
      <h1>Homepage</h1>
      <p class="muted">{address.site === "*" ? "Choose a site to see the links that its readers follow." : "To count clicks, list previous_url under add_dimensions in the settings of the cluster."}</p>
    </section>
  );
}

function Links({ address, schema, navigate, onConnection }: ViewProps) {
  const { site } = address;
  const url = address.linksOf || "/";
  const scope = useScope({ ...address, range: "today", audience: "people" }, schema, NO_FILTERS);
  const queries = useMemo(
    () => ({ ...linkQueries({ site, url, where: NO_FILTERS, schema, ...RECENT }, MAX_LINKS), ...risingQueries(site, url, schema) }),
    [site, url, schema],
  );
  const live = useLive(queries, address.every || undefined);
  const { answers } = live;
  useConnectionReport(live.connection, onConnection);
  useEffect(() => serveOverlay(site, schema), [site, schema]);
  const page = pageOf(site, url);
  return (
    <div class="view" data-testid="links-view">
      <div class="url-head">
        <h1>{url === "/" ? "Homepage" : <>Links of <bdi>{readableUrl(url)}</bdi></>}</h1>
        <span class="muted">{since()}</span>
      </div>
      <Problems known={live} answers={answers} />
      <Figures answers={answers} />
      <div class="tables">
        <LinksPanel title={`Links followed ${since()}`} url={url} during={since()} queries={queries} answers={answers} address={address} scope={scope} navigate={navigate} />
        <div class="side" style={{ gridTemplateRows: "auto 1fr" }}>
          {page !== undefined && <Overlay site={site} page={page} />}
          <Rising answers={answers} address={address} />
        </div>
      </div>
      <AnswerFacts facts={answers["links.each"]?.facts} answers={answers} />
    </div>
  );
}

function Figures({ answers }: { answers: Answers }) {
  const page = answers["links.page"];
  const all = answers["links.all"];
  const readers = figure(page, "visitors");
  const clicking = shareOfReaders(figure(all, "visitors"), answers);
  const estimate = errorOf(page?.facts, "visitors");
  const figures = [
    ["Readers of this page", readers || page?.facts?.complete ? `${estimate ? "≈ " : ""}${exact(readers ?? 0)}` : NONE, estimate],
    ["Clicks", exact(figure(all, "views") ?? (all?.facts?.complete ? 0 : null))],
    ["Readers who followed a link", clicking === null ? NONE : share(clicking)],
  ];
  return (
    <dl class="panel figures" data-testid="link-figures">
      {figures.map(([name, value, hint]) => (
        <div key={name} class="figure">
          <dt>{name}</dt>
          <dd class="figure-value" title={hint}>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function Overlay({ site, page }: { site: string; page: string }) {
  return (
    <section class="panel" aria-label="Overlay">
      <div class="panel-head">
        <h2>On the page itself</h2>
        <button type="button" class="button" onClick={() => openOverlay(page)}>
          Open overlay
        </button>
      </div>
      <p class="nothing">Shows the clicks beside each link, and marks those that get more or fewer than their place usually gets. Only you see it. Keep this tab open.</p>
      <p class="nothing">
        The button needs <code style={{ display: "inline-block" }}>data-dashboard="{location.origin}"</code> in the tracker's script element. Without it, or if the page forbids the overlay, drag{" "}
        <a href={bookmarklet(site)} style={{ textDecoration: "underline" }} data-testid="bookmarklet" onClick={(event) => event.preventDefault()}>
          Tidemark overlay
        </a>{" "}
        to your bookmarks, and click it on the page.
      </p>
    </section>
  );
}

function Rising({ answers, address }: { answers: Answers } & Pick<ViewProps, "address">) {
  const followed = new Set(followedLinks(answers).map(({ url }) => url));
  const hasLinkList = answers["links.each"]?.facts?.complete ?? false;
  const stories = hasLinkList ? risingStories(answers, (url) => followed.has(url)) : [];
  return (
    <section class="panel" aria-label="Rising or popular elsewhere" data-testid="rising">
      <div class="panel-head">
        <h2>Rising or popular elsewhere</h2>
      </div>
      <Gap answer={answers["rising"]} />
      {stories.length > 0 && <p class="nothing">Not among these links. Views of the last 30 minutes:</p>}
      {stories.length === 0 && hasLinkList && answers["rising"]?.facts?.complete && <p class="nothing">No rising or popular page is missing among these links.</p>}
      <ul class="entries">
        {stories.map(({ url, title, views }) => (
          <li key={url}>
            <a class="entry" href={location.pathname + formatAddress({ ...address, view: "url", url })}>
              <bdi class="entry-name">{title ?? readableUrl(url)}</bdi>
              <span>{exact(views)}</span>
            </a>
          </li>
        ))}
      </ul>
    </section>
  );
}
