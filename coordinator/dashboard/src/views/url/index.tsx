// URL view: the numbers of a single URL.

import { useEffect, useMemo, useState } from "preact/hooks";
import { LinksPanel } from "../links/panel";
import { hasLinks, linkTitlesQuery, nextPageQueries } from "../links/queries";
import { useLive } from "../../live";
import { Lines } from "../traffic/lines";
import { Load } from "../traffic/load";
import { awaited, useCards, usePanels } from "../traffic/use-panels";
import { figuresSubject, useUsualPeriod } from "../../queries/usual/hooks";
import { StoryPanel } from "../../parts/usual/story-panel";
import { TOP_VALUES, countOf, overviewQueries, titleQuery } from "../../queries";
import { pageLink } from "../links/demo";
import { useScope } from "../../queries/scope";
import { entries, text } from "../../answers/answer";
import { AnswerFacts } from "../../parts/facts";
import { dateAndTime } from "../../text/format";
import { currentAnswers, useConsistentAnswers, useLastAnswers } from "../../answers/last-answers";
import { linkTo } from "../../parts/link";
import { linkOf, readableUrl, typedUrl } from "../../text/names";
import { Figures } from "../../parts/figures";
import { Problems, type ViewProps, useConnectionReport } from "../../parts/problems";
import { READER_DIMENSIONS, readerFilters } from "../../state/readers";
import { during } from "../../state/ranges";
import { type Byline, bylineOf, bylineQuery } from "../../queries/byline";

export function UrlView({ address, schema, navigate, onConnection }: ViewProps) {
  const { site, url, where } = address;
  const filters = useMemo(() => ({ ...where, url: [url] }), [where, url]);
  const scope = useScope(address, schema, filters);
  const panels = usePanels(scope);
  const [nextPages, setNextPages] = useState<string[]>([]);
  const showsLinks = hasLinks(schema, site) && address.audience === "people";
  const links = useMemo(
    () =>
      showsLinks ? nextPageQueries({ ...scope, url, from: scope.range.from, to: scope.range.to }, TOP_VALUES) : {},
    [scope],
  );
  const queries = useMemo(
    () => ({
      ...overviewQueries(scope),
      ...panels.queries,
      ...titleQuery(scope),
      ...bylineQuery(scope, url),
      ...links,
    }),
    [panels.queries],
  );
  const nextTitles = useMemo(() => linkTitlesQuery(scope, nextPages), [scope, nextPages]);
  const known = useLive({ ...queries, ...nextTitles }, address.every || undefined);
  const titleAnswers = useLastAnswers(known, ["links.titles"], site);
  useEffect(() => {
    const urls = entries(known.answers["links.each"]).map((row) => text(row, "url"));
    setNextPages((before) => (urls.every((next) => before.includes(next)) ? before : urls));
  }, [known.answers["links.each"]]);
  useConnectionReport(known.connection, onConnection);
  const { answers, settings, isOld } = useConsistentAnswers(known, awaited(queries), panels, `${site} ${url}`);
  const current = currentAnswers(known, answers);
  const read = settings.scope;
  const titles = entries(answers["title"])
    .map((row) => text(row, "title"))
    .filter((title) => title !== "");
  // A single headline is at the top already.
  const useful = settings.panels.filter(({ dimensions }) => dimensions.join() !== "title" || titles.length > 1);
  const [first, ...others] = useCards({ ...settings, panels: useful }, answers, navigate);
  const page = pageLink(site, url);
  const [title] = titles;
  const byline = bylineOf(entries(answers["byline"]), countOf(read));
  const { published, section } = byline;
  // A story has one yardstick: other stories at its age.
  const usual = useUsualPeriod(answers["totals"] && published === undefined ? figuresSubject(read) : undefined);
  return (
    <div class={isOld ? "view is-old" : "view"} data-testid="url-view" data-url={url}>
      <div class="url-head story-head">
        <h1>
          <bdi>{title ?? readableUrl(url)}</bdi>
        </h1>
        <BylineLinks byline={byline} address={address} navigate={navigate} />
        {title !== undefined && <bdi class="page-url">{readableUrl(url)}</bdi>}
        <a class="muted" {...linkTo(address, { view: "traffic" }, navigate)}>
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
      <Figures
        active={answers["active"]}
        totals={answers["totals"]}
        ended={answers["ended"]}
        usual={usual}
        scope={read}
      />
      {published !== undefined && site !== "*" && read.audience === "people" && (
        <StoryPanel
          story={{ url, published, section }}
          scope={read}
          isFiltered={Object.keys(where).some((name) => name !== "url" && !READER_DIMENSIONS.includes(name))}
        />
      )}
      <div class="charts">
        <Lines answer={answers["series"]} earlier={answers["earlier"]} usual={usual} scope={read} navigate={navigate} />
        {first}
      </div>
      <div class="thirds">
        {showsLinks && (
          <LinksPanel
            title="Where readers go next"
            url={url}
            during={during(read.range)}
            queries={links}
            answers={{ ...answers, ...titleAnswers }}
            address={address}
            scope={read}
            navigate={navigate}
          >
            <button type="button" class="small-button" onClick={() => navigate({ view: "links", linksOf: url })}>
              Right now
            </button>
          </LinksPanel>
        )}
        {others}
        <Load totals={answers["totals"]} answer={answers["series"]} scope={read} />
      </div>
      <AnswerFacts facts={answers["totals"]?.facts} answers={current} />
    </div>
  );
}

/** Author and section, each a link to its pages, and the time of publication. */
function BylineLinks({ byline, address, navigate }: { byline: Byline } & Pick<ViewProps, "address" | "navigate">) {
  const link = (dimension: "author" | "section", value: string) => {
    const where = { ...readerFilters(address.where), [dimension]: [value] };
    return (
      <a
        key={value}
        class="byline"
        title={`All pages of this ${dimension}`}
        {...linkTo(address, { view: "traffic", where }, navigate)}
      >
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
        <input
          class="search"
          id="search"
          name="url"
          placeholder="https://…"
          aria-label="Link of the page"
          autocomplete="off"
        />
        <button type="submit" class="button">
          Show
        </button>
      </p>
    </form>
  );
}
