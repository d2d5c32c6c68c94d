// Homepage view: the links that readers follow in these minutes, on the homepage or any other page.

import { useEffect, useMemo } from "preact/hooks";
import type { Answers } from "../../live";
import { useScreen } from "../../parts/screen";
import { useScope } from "../../queries/scope";
import { entries, figure } from "../../answers/answer";
import { AnswerFacts, Gap } from "../../parts/facts";
import { Figure } from "../../parts/figures";
import { exact, fixedShare } from "../../text/format";
import { readableUrl } from "../../text/names";
import { Problems, type ViewProps } from "../../parts/problems";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { SortHead } from "../../parts/lists/sort";
import { linkTo } from "../../parts/link";
import { useOrder } from "../../parts/lists/order";
import { bookmarklet, openOverlay, overlayPage, serveOverlay } from "./overlay";
import { LinksPanel } from "./panel";
import { hasLinks, readerFilters, shareOfReaders } from "./queries";
import { type RisingStory, risingQueries, risingStories, since } from "./recent";
import { trendQueries } from "./trends";
import { hasSeveral } from "../../state/groups";
import { RunningTests } from "./running-tests";

const RISING_KEYS = {
  name: (story: RisingStory) => story.title ?? story.url,
  views: (story: RisingStory) => story.views,
};

export function LinksView(props: ViewProps) {
  const { address, schema } = props;
  if (hasLinks(schema, address.site)) return <Links {...props} />;
  return (
    <section class="panel choose">
      <h1>Homepage</h1>
      <p class="muted">
        {hasSeveral(address.site)
          ? "Choose a site to see the links that its readers follow."
          : "This installation does not count clicks yet."}
      </p>
      {!hasSeveral(address.site) && (
        <details>
          <summary>For your developer</summary>
          <p class="nothing">
            List <code>previous_url</code> under <code>add_dimensions</code> in the settings of the cluster.
          </p>
        </details>
      )}
    </section>
  );
}

function Links(props: ViewProps) {
  const { address, schema, navigate } = props;
  const { site } = address;
  const url = address.linksOf || "/";
  const scope = useScope({ ...address, range: "today", audience: "people" }, schema);
  const asked = useMemo(
    () => ({ site, url, schema, where: readerFilters(address.where) }),
    [site, url, schema, address.where],
  );
  const queries = { ...trendQueries(asked), ...risingQueries(asked) };
  const screen = useScreen(props, { scope }, queries, { subject: url });
  const { answers } = screen;
  useEffect(() => serveOverlay(asked), [asked]);
  const page = overlayPage(site, url);
  return (
    <div class={screen.class} data-testid="links-view">
      <div class="url-head">
        <h1>
          {url === "/" ? (
            "Homepage"
          ) : (
            <>
              Links of <bdi>{readableUrl(url)}</bdi>
            </>
          )}
        </h1>
        <span class="muted">{since()}</span>
      </div>
      <Problems {...screen} />
      <RunningTests address={address} navigate={navigate} />
      <Figures answers={answers} />
      <div class="tables">
        <LinksPanel
          title={`Links followed ${since()}`}
          url={url}
          during={since()}
          queries={queries}
          answers={answers}
          address={address}
          scope={scope}
          navigate={navigate}
        />
        <div class="side links-side">
          {page !== undefined && <Overlay site={site} page={page} />}
          <Rising answers={answers} navigate={navigate} address={address} />
        </div>
      </div>
      <AnswerFacts facts={answers["links.each"]?.facts} answers={screen.reported} />
    </div>
  );
}

function Figures({ answers }: { answers: Answers }) {
  const page = answers["links.page"];
  const all = answers["links.all"];
  const visitors = figure(page, "visitors") || (page?.facts?.complete ? 0 : null);
  return (
    <dl class="panel figures" data-testid="link-figures">
      <Figure
        id="total-visitors"
        title="Visitors"
        value={exact(visitors)}
        estimate={{ answer: page, measure: "visitors" }}
      />
      <Figure
        id="total-clicks"
        title="Clicks"
        value={exact(figure(all, "views") ?? (all?.facts?.complete ? 0 : null))}
      />
      <Figure
        id="total-followed"
        title="Followed a link"
        value={fixedShare(shareOfReaders(figure(all, "visitors"), answers), 0)}
      />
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
      <p class="nothing">See these clicks beside each headline. Only you see them. Keep this tab open meanwhile.</p>
      <details>
        <summary>If no numbers appear</summary>
        <p class="nothing">
          Drag{" "}
          <a
            href={bookmarklet(site)}
            class="bookmarklet"
            data-testid="bookmarklet"
            onClick={(event) => event.preventDefault()}
          >
            Tidemark overlay
          </a>{" "}
          to your bookmarks, and click it on the page.
        </p>
      </details>
      <details>
        <summary>For your developer</summary>
        <p class="nothing">
          The button needs <code>data-dashboard="{location.origin}"</code> in the tracker's script element.
        </p>
      </details>
    </section>
  );
}

function Rising({ answers, address, navigate }: { answers: Answers } & Pick<ViewProps, "address" | "navigate">) {
  const followed = new Set(
    entries(answers["links.each"])
      .filter((row) => row["views"])
      .map((row) => row["url"]),
  );
  const hasLinkList = answers["links.each"]?.facts?.complete ?? false;
  const stories = hasLinkList ? risingStories(answers, (url) => followed.has(url)) : [];
  const { sorted, head } = useOrder(stories, RISING_KEYS, "views");
  const arrowKeys = useArrowKeys();
  if (stories.length === 0) return null;
  return (
    <section class="panel" aria-label="Rising or popular elsewhere" data-testid="rising">
      <div class="panel-head">
        <h2>Rising or popular elsewhere</h2>
      </div>
      <Gap answer={answers["rising"]} />
      <p class="nothing">Read in the last 30 minutes, without recent clicks from this page.</p>
      <table class="data links-rising" {...arrowKeys}>
        <thead>
          <tr>
            <SortHead title="Page" class="name" {...head("name")} />
            <SortHead title="Views" {...head("views")} />
          </tr>
        </thead>
        <tbody>
          {sorted.map(({ url, title, views }) => (
            <tr key={url}>
              <th scope="row" class="name">
                <a {...linkTo(address, { view: "url", url }, navigate)}>
                  <bdi>{title ?? readableUrl(url)}</bdi>
                </a>
              </th>
              <td class="number">{exact(views)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}
