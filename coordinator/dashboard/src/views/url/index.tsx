// URL view: how a page is doing, where its readers come from, where they stop, where they go, and whom it won.

import { useMemo } from "preact/hooks";
import type { Answers, Queries } from "../../live";
import { applicableFilters } from "../../frame/views";
import { BYLINE, type Byline, pageColumns, readByline } from "../../queries/pages";
import { LinksPanel } from "../links/panel";
import { hasLinks, linkQueries } from "../links/queries";
import { panelCards, usePanels } from "../traffic/cards";
import { Lines, lineAnswers } from "../traffic/lines";
import { Details, detailQueries } from "../traffic/details";
import { revenueQuery, siteGoalQuery } from "../../queries/goals";
import { Onward, VISIT_RATES, Won } from "./outcomes";
import { Depth, depthQueries } from "./depth";
import { HeadlineCard, StartTest, testQueries } from "./headline-test";
import { useHeadlineTests } from "../../state/headline-tests";
import { VISIT_HEADLINE } from "../../state/schema";
import { Origins, PREVIOUS, originQueries } from "./origins";
import { storyLine, storyLineQueries } from "./story-line";
import { StoryPanel, storyQuery } from "../../parts/usual/story-panel";
import { countOf, countQuery, filtersOf, overviewQueries, withFilters } from "../../queries";
import { filteredDimensions, hidesMinutes } from "../../queries/few-readers";
import { pageLink } from "../links/demo";
import { useScope } from "../../queries/scope";
import { entries, hasValues } from "../../answers/answer";
import { AnswerFacts } from "../../parts/facts";
import { dateAndTime } from "../../text/format";
import { linkTo } from "../../parts/link";
import { linkOf, readableUrl, typedUrl } from "../../text/names";
import { linkedPage } from "../../text/typed-page";
import { Figures } from "../../parts/figures";
import { Problems, type ViewProps } from "../../parts/problems";
import { readerFilters } from "../../state/readers";
import { useSharedLink } from "../../state/shared-link";
import { during } from "../../state/ranges";
import { MoveForm } from "../../parts/changes/move";
import { Opener } from "../../parts/changes/opener";
import { useIsOwner } from "../../state/settings";
import { useScreenWithImports } from "../../parts/imported";
import { IMPORTS_OF_PAGES } from "../../queries/imported";
import { hasSeveral, sitesTitle } from "../../state/groups";

const ROWS = 5;

export function UrlView(props: ViewProps) {
  const { address, schema, navigate } = props;
  const { site, url, where } = address;
  const filters = useMemo(() => ({ ...applicableFilters(address), url: [url] }), [where, url]);
  const scope = useScope(address, schema, filters);
  const panels = usePanels(scope);
  const showsLinks = hasLinks(schema, site) && address.audience === "people";
  const isComparable = !hasSeveral(site) && address.audience === "people" && schema.dimensions.includes("published_at");
  const links: Queries = showsLinks
    ? linkQueries({ ...scope, url, from: scope.range.from, to: scope.range.to }, ROWS)
    : {};
  const overview = overviewQueries(scope);
  // The totals have the page's readers too, unless a filter applies only to them.
  const sharesTotals = JSON.stringify(links["links.page"]?.filters) === JSON.stringify(overview["totals"]?.filters);
  if (sharesTotals) delete links["links.page"];
  // A shared link shows no minutes of a page for a city or a campaign.
  const ofStory = useSharedLink() ? { ...readerFilters(where), url: [url] } : filters;
  // A link to a page has no other stories, and one to a city or a campaign has no minutes.
  const hasCurve = isComparable && !hidesMinutes({}) && !filteredDimensions({}).includes("url");
  const ignoresFilters = Object.keys(ofStory).length < Object.keys(filters).length;
  const targets = isComparable && links["links.each"];
  const goal = siteGoalQuery(scope);
  const test = useHeadlineTests(site).find((each) => each.url === url);
  const queries = {
    // Filters of readers do not change who wrote a page.
    byline: { ...countQuery(scope), filters: filtersOf({ url: [url] }), groupBy: pageColumns(scope, BYLINE) },
    ...(hasCurve && { story: storyQuery({ ...scope, where: ofStory }) }),
    ...overview,
    ...links,
    ...(targets && {
      onward: withFilters(
        { ...targets, groupBy: [] },
        { dimension: "published_at", notIn: [""] },
        { dimension: "url", notIn: [url] },
      ),
    }),
    ...panels.queries,
    ...(goal && { goal, goalSources: { ...goal, groupBy: ["visit_source"], limit: ROWS } }),
    ...(goal && schema.lacksStories && { goalRevenue: revenueQuery(goal, schema) }),
    ...originQueries(scope, panels.opened),
    ...depthQueries(scope),
    ...testQueries(site, test),
    ...storyLineQueries(scope),
    ...detailQueries(scope, panels.opened),
  };
  const screen = useScreenWithImports(IMPORTS_OF_PAGES, props, { ...panels, sharesTotals }, queries, { subject: url });
  const { settings } = screen;
  const answers: Answers = {
    ...screen.answers,
    ...(settings.sharesTotals && { "links.page": screen.answers["totals"] }),
  };
  const read = settings.scope;
  // A single headline is at the top already.
  const hasOneTitle = entries(answers["panel.content.title"]).filter((row) => row["title"]).length === 1;
  const useful = settings.panels.filter(
    ({ name, dimension }) => dimension !== "title" || !hasOneTitle || read.panels[name],
  );
  const cards = panelCards({ ...settings, panels: useful }, answers, navigate);
  // Without readers from other pages, the sources of visits tell the same.
  if (hasValues(answers["previousPages"], PREVIOUS, countOf(read)))
    cards.unshift(<Origins settings={settings} answers={answers} address={address} navigate={navigate} />);
  const [first, ...others] = cards;
  const page = pageLink(site, url);
  const byline = readByline(entries(answers["byline"])[0] ?? {});
  const { title } = byline;
  const isStory = byline.published !== undefined;
  const isCredited = isStory || schema.lacksStories;
  const mayStartTest =
    url !== "/" && !hasSeveral(site) && schema.dimensions.includes(VISIT_HEADLINE) && test?.outcome !== "running";
  // A story has one yardstick: other stories at its age.
  const figures = {
    ...answers,
    ...(isStory && { ended: undefined, importedEnded: undefined, usual: undefined }),
    ...(!isCredited && { goal: undefined }),
  };
  return (
    <div class={screen.class} data-testid="url-view" data-url={url}>
      <div class="url-head story-head">
        <h1>
          <bdi>{title || readableUrl(url)}</bdi>
        </h1>
        <BylineLinks byline={byline} address={address} navigate={navigate} />
        {title !== "" && <bdi class="page-url">{readableUrl(url)}</bdi>}
        <a class="muted" {...linkTo(address, { view: "traffic" }, navigate)}>
          {hasSeveral(site) ? sitesTitle(site) : `All of ${site}`}
        </a>
        {page !== undefined && (
          <a class="muted" href={page} target="_blank" rel="noreferrer">
            Open the page <span aria-hidden="true">↗</span>
            <span class="hidden">in a new tab</span>
          </a>
        )}
        {mayStartTest && <StartTest site={site} url={url} title={title} />}
        <PageMove address={address} navigate={navigate} />
      </div>
      <Problems {...screen} />
      <Figures answers={figures} without={isStory && showsLinks ? VISIT_RATES : []} scope={read} />
      {test && <HeadlineCard site={site} test={test} answers={answers} />}
      {isStory && hasCurve && (
        <StoryPanel answer={answers["story"]} count={countOf(read)} ignoresFilters={ignoresFilters} />
      )}
      <div class="charts">
        <Lines
          {...(byline.published !== undefined && !answers["imported"]
            ? storyLine(answers, read, byline.published)
            : lineAnswers(answers, read))}
          scope={read}
          navigate={navigate}
        />
        {first}
      </div>
      <div class="thirds outcomes">
        <Depth answer={answers["depth"]} />
        {showsLinks && (
          <LinksPanel
            title="Where readers go next"
            lead={isStory && <Onward answers={answers} />}
            url={url}
            during={during(read.range)}
            queries={links}
            answers={answers}
            address={address}
            scope={read}
            navigate={navigate}
          >
            <button type="button" class="small-button" onClick={() => navigate({ view: "links", linksOf: url })}>
              Show the last 15 minutes
            </button>
          </LinksPanel>
        )}
        {isCredited && <Won schema={schema} answers={answers} address={address} navigate={navigate} />}
      </div>
      <div class="thirds quiet">{others}</div>
      <Details settings={settings} answers={answers} address={address} navigate={navigate} />
      <AnswerFacts facts={answers["totals"]?.facts} answers={screen.reported} />
    </div>
  );
}

function PageMove({ address: { site, url }, navigate }: Pick<ViewProps, "address" | "navigate">) {
  if (!useIsOwner(site) || hasSeveral(site)) return null;
  function follow(to: string): void {
    const link = linkOf(to);
    navigate({ url: link?.site === site ? link.url : typedUrl(to) }, "replace");
  }
  return (
    <Opener label="This page has moved" class="small-button">
      {(close) => <MoveForm site={site} subject="page" from={url} onMoved={follow} onClose={close} />}
    </Opener>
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
      {byline.published !== undefined && (
        <span data-testid="published">Published {byline.day ?? dateAndTime(byline.published)}</span>
      )}
    </>
  );
}

/** Form for the choice of a URL. */
export function ChooseUrl({ address, sites, navigate }: Pick<ViewProps, "address" | "sites" | "navigate">) {
  const choose = (event: SubmitEvent) => {
    event.preventDefault();
    const typed = String(new FormData(event.currentTarget as HTMLFormElement).get("url")).trim();
    const link = linkedPage(address.site, typed, sites);
    if (link) navigate({ view: "url", ...link });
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
