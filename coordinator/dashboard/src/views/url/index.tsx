// URL view: the numbers of a single URL.

import { useEffect, useMemo, useState } from "preact/hooks";
import { LinksPanel } from "../links/panel";
import { hasLinks, linkTitlesQuery, nextPageQueries } from "../links/queries";
import { useLive } from "../../live";
import { useSourcesCheck } from "../traffic/fallback";
import { panelsOf } from "../traffic/panels";
import { TOP_VALUES, countOf, overviewQueries, titleQuery } from "../traffic/queries";
import { useScope } from "../traffic/scope";
import { entries, text } from "../../answers/answer";
import { Breakdown, panelAnswers, panelFilters } from "../../parts/breakdown";
import { AnswerFacts } from "../../parts/facts";
import { dateAndTime } from "../../text/format";
import { currentAnswers, useConsistentAnswers, useLastAnswers } from "../../answers/last-answers";
import { lazy } from "../../parts/lazy";
import { linkOf, pageOf, readableUrl, typedUrl } from "../../text/names";
import { Figures, Lines, Load } from "../../parts/overview";
import { Problems, type ViewProps, useConnectionReport } from "../../parts/problems";
import { formatAddress } from "../../state/address";
import { during } from "../../state/ranges";
import { type Byline, bylineOf, bylineQuery } from "./byline";

const StoryPanel = lazy(async () => (await import("../usual")).StoryPanel);

export function UrlView({ address, schema, navigate, onConnection }: ViewProps) {
  const { site, url, where } = address;
  const filters = useMemo(() => ({ ...where, url: [url] }), [where, url]);
  const scope = useScope(address, schema, filters);
  const [opened, setOpened] = useState("");
  const [lacksSources, setLacksSources] = useState(false);
  const [nextPages, setNextPages] = useState<string[]>([]);
  const showsLinks = hasLinks(schema, site) && address.audience === "people";
  const links = useMemo(() => (showsLinks ? nextPageQueries({ ...scope, url, from: scope.range.from, to: scope.range.to }, TOP_VALUES) : {}), [scope]);
  const queries = useMemo(() => ({ ...overviewQueries(scope, opened, lacksSources), ...titleQuery(scope), ...bylineQuery(scope, url), ...links }), [scope, opened, lacksSources]);
  const nextTitles = useMemo(() => linkTitlesQuery(scope, nextPages), [scope, nextPages]);
  const known = useLive({ ...queries, ...nextTitles }, address.every || undefined);
  const titleAnswers = useLastAnswers(known, ["links.titles"], site);
  useSourcesCheck(known, setLacksSources);
  useEffect(() => {
    const urls = entries(known.answers["links.each"]).map((row) => text(row, "url"));
    setNextPages((before) => (urls.every((next) => before.includes(next)) ? before : urls));
  }, [known.answers["links.each"]]);
  useConnectionReport(known.connection, onConnection);
  const { answers, settings: read, isOld } = useConsistentAnswers(known, Object.keys(queries), scope, `${site} ${url}`);
  const current = currentAnswers(known, answers);
  const panels = useMemo(() => panelsOf(schema, read), [schema, read]);
  const titles = entries(answers["title"])
    .map((row) => text(row, "title"))
    .filter((title) => title !== "");
  // A single headline is at the top already.
  const useful = panels.filter(({ dimensions }) => dimensions.join() !== "title" || titles.length > 1);
  const [first, ...others] = useful.map((panel) => (
    <Breakdown
      key={panel.name}
      panel={panel}
      scope={read}
      {...panelAnswers(panel, answers, read.measure)}
      {...panelFilters(panel, where)}
      isOpened={opened === panel.name}
      onOpened={setOpened}
      navigate={navigate}
    />
  ));
  const page = pageOf(site, url);
  const [title] = titles;
  const byline = bylineOf(answers["byline"], countOf(read));
  const { published, section } = byline;
  const back = formatAddress({ ...address, view: "now" });
  return (
    <div class={isOld ? "view is-old" : "view"} data-testid="url-view" data-url={url}>
      <div class="url-head story-head">
        <h1>
          <bdi>{title ?? readableUrl(url)}</bdi>
        </h1>
        <BylineLinks byline={byline} address={address} navigate={navigate} />
        {title !== undefined && <bdi class="page-url">{readableUrl(url)}</bdi>}
        <a
          class="muted"
          href={location.pathname + back}
          onClick={(event) => {
            event.preventDefault();
            navigate({ view: "now" });
          }}
        >
          {site === "*" ? "All sites" : `All of ${site}`}
        </a>
        {page !== undefined && (
          <a class="muted" href={page} target="_blank" rel="noreferrer">
            Open the page <span aria-hidden="true">↗</span>
            <span class="hidden">in a new tab</span>
          </a>
        )}
      </div>
      <Problems known={known} answers={current} />
      <Figures active={answers["active"]} recent={answers["recent"]} totals={answers["totals"]} ended={answers["ended"]} scope={read} navigate={navigate} />
      {published !== undefined && site !== "*" && read.audience === "people" && (
        <StoryPanel story={{ url, published, section }} scope={read} isFiltered={Object.keys(read.where).length > 1} />
      )}
      <div class="charts">
        <Lines series={answers["series"]} hours={answers["hours"]} earlier={answers["earlier"]} scope={read} navigate={navigate} />
        {first}
      </div>
      <div class="thirds">
        {showsLinks && (
          <LinksPanel title="Where readers go next" url={url} during={during(read.range)} queries={links} answers={{ ...answers, ...titleAnswers }} address={address} scope={read} navigate={navigate}>
            <button type="button" class="small-button" onClick={() => navigate({ view: "links", linksOf: url })}>
              Right now
            </button>
          </LinksPanel>
        )}
        {others}
        <Load totals={answers["totals"]} series={answers["series"]} hours={answers["hours"]} scope={read} />
      </div>
      <AnswerFacts facts={answers["totals"]?.facts} answers={current} />
    </div>
  );
}

/** Author and section, each a link to its pages, and the time of publication. */
function BylineLinks({ byline, address, navigate }: { byline: Byline } & Pick<ViewProps, "address" | "navigate">) {
  const link = (dimension: "author" | "section", value: string) => {
    const change = { view: "now", where: { [dimension]: [value] } } as const;
    const open = (event: MouseEvent) => {
      if (event.metaKey || event.ctrlKey || event.shiftKey) return;
      event.preventDefault();
      navigate(change);
    };
    return (
      <a key={value} class="byline" href={location.pathname + formatAddress({ ...address, ...change })} title={`All pages of this ${dimension}`} onClick={open}>
        <bdi>{value}</bdi>
      </a>
    );
  };
  return (
    <>
      {byline.authors.map((author) => link("author", author))}
      {byline.section !== "" && link("section", byline.section)}
      {byline.published !== undefined && <span data-testid="published">Published {dateAndTime(byline.published)}</span>}
    </>
  );
}

/** Form for the choice of a URL. */
export function ChooseUrl({ sites, navigate }: Pick<ViewProps, "sites" | "navigate">) {
  const choose = (event: SubmitEvent) => {
    event.preventDefault();
    const typed = String(new FormData(event.currentTarget as HTMLFormElement).get("url")).trim();
    const link = linkOf(typed);
    if (link) navigate({ view: "url", url: link.url, ...(sites.includes(link.site) && { site: link.site }) });
    else if (typed !== "") navigate({ view: "url", url: typedUrl(typed) });
  };
  return (
    <form class="panel choose" data-testid="url-view" onSubmit={choose}>
      <h1>Which page?</h1>
      <p class="muted">Paste its link here, or choose a page in the table of the Now view.</p>
      <p class="panel-head">
        <input class="search" id="search" name="url" placeholder="https://…" aria-label="Link of the page" autocomplete="off" />
        <button type="submit" class="button">Show</button>
      </p>
    </form>
  );
}
