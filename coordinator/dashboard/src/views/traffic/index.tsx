// Now view: live numbers of a site.
//
// Owns: the open queries, and the effects of clicks. Does not own: the look of numbers and charts (parts).

import { useEffect, useMemo, useState } from "preact/hooks";
import { type Queries, useLive } from "../../live";
import { type Entry, entries, text } from "../../answers/answer";
import { Breakdown, panelAnswers, panelFilters } from "../../parts/breakdown";
import { AnswerFacts } from "../../parts/facts";
import { currentAnswers, useConsistentAnswers, useLastAnswers } from "../../answers/last-answers";
import { lazy } from "../../parts/lazy";
import { Figures, Lines, Load } from "../../parts/overview";
import { Problems, type ViewProps, useConnectionReport } from "../../parts/problems";
import { NARROW, useMedia, useToday } from "../../state/hooks";
import { singleDayOf } from "../../state/ranges";
import { useSourcesCheck } from "./fallback";
import { panelsOf } from "./panels";
import { orderedPages, pageQueries } from "./page-orders";
import { type Scope, TOP_URLS, allUrlQueries, overviewQueries, scopeOfUrls } from "./queries";
import { useScope } from "./scope";
import { HEADLINE_ANSWERS, MAX_HEADLINE_PAGES, exactHeadlinesQuery, headlinePagesQuery, headlineUrls, matchingHeadlines, searchesHeadlines, topHeadlinesQuery } from "./search";
import { UrlPanel } from "./url-panel";
import { VisitPages, canShareTitles, hasVisitPages, visitPagesQueries } from "./visit-pages";

const DayPanel = lazy(async () => (await import("../usual")).DayPanel);

/** Names of the answers for the table of URLs, and for the details of each URL. */
const LISTS = ["urls", "now", "rising", "longest", "allUrls", ...HEADLINE_ANSWERS] as const;
const URL_DETAILS = ["urlNumbers", "urlActive", "urlSteps", "urlEnded", "urlTitles"] as const;

/** Number of panels beside the table of URLs, which is about as high, with that of visits. */
const SIDE_PANELS = 2;
/** Maximum number of URLs with details, including those that have left the table. */
const MAX_SHOWN = 2 * TOP_URLS;

export function NowView({ address, schema, sites, navigate, onConnection }: ViewProps) {
  const { site, all, search } = address;
  const scope = useScope(address, schema);
  const isNarrow = useMedia(NARROW);
  const [shown, setShown] = useState<string[]>([]);
  const [opened, setOpened] = useState("");
  const [lacksSources, setLacksSources] = useState(false);
  const sharesTitles = !all && canShareTitles(scope, opened);
  const whole = useMemo(() => ({ ...overviewQueries(scope, opened, lacksSources), ...visitPagesQueries(scope, opened, sharesTitles) }), [scope, opened, lacksSources, sharesTitles]);
  const ofUrls = useMemo(() => scopeOfUrls(scope), [scope]);
  const listed = useMemo(() => (all ? allUrlQueries(ofUrls, search) : pageQueries(ofUrls, shown)), [ofUrls, all, search, shown]);
  const [matchingUrls, setMatchingUrls] = useState<string[]>([]);
  const headlines = useHeadlineQueries(ofUrls, all ? search : "", matchingUrls);
  const known = useLive({ ...whole, ...listed, ...headlines }, address.every || undefined);
  useSourcesCheck(known, setLacksSources);
  const { topHeadlines, exactHeadlines } = known.answers;
  useEffect(() => {
    const urls = headlineUrls(matchingHeadlines(known.answers, ofUrls, search), search).slice(0, MAX_HEADLINE_PAGES).sort();
    setMatchingUrls((before) => (before.join("\n") === urls.join("\n") ? before : urls));
  }, [topHeadlines, exactHeadlines, search]);
  useConnectionReport(known.connection, onConnection);
  const listing = ["urls", "now", "rising", "longest"].map((name) => known.answers[name]);
  const visited = sharesTitles ? known.answers["visits.pages"] : undefined;
  useEffect(() => {
    // Both lists together make one query for the details.
    if (sharesTitles && !(visited && listing.some(Boolean))) return;
    setShown((before) => withNew(before, [...orderedPages(ofUrls, known.answers), ...entries(visited)]));
  }, [...listing, visited, sharesTitles]);
  const { answers, settings: read, isOld } = useConsistentAnswers(known, Object.keys(whole), scope, site);
  const lists = useLastAnswers(known, LISTS, `${site} ${scope.audience}`);
  const details = useLastAnswers(known, URL_DETAILS, `${site} ${scope.audience} ${scope.range.name} ${scope.measure}`);
  const current = currentAnswers(known, { ...answers, ...lists, ...details });

  const pages = useMemo(
    () => <UrlPanel key="pages" answers={{ ...lists, ...details }} address={address} scope={scopeOfUrls(read)} sites={sites} navigate={navigate} />,
    [...LISTS.map((name) => lists[name]), ...URL_DETAILS.map((name) => details[name]), address, read, sites, navigate],
  );
  const chart = <Lines key="chart" series={answers["series"]} hours={answers["hours"]} earlier={answers["earlier"]} scope={read} navigate={navigate} />;
  const panels = useMemo(() => panelsOf(schema, read), [schema, read]);
  const [first, ...others] = panels.map((panel) => (
    <Breakdown
      key={panel.name}
      panel={panel}
      scope={read}
      {...panelAnswers(panel, answers, read.measure)}
      {...panelFilters(panel, address.where)}
      isOpened={opened === panel.name}
      onOpened={setOpened}
      navigate={navigate}
    />
  ));
  const visitPages = (
    <VisitPages
      key="visits"
      pages={answers["visits.pages"]}
      titles={answers["visits.titles"] ?? details["urlTitles"]}
      address={address}
      scope={read}
      isOpened={opened === "visits"}
      onOpened={setOpened}
      navigate={navigate}
    />
  );
  const load = <Load key="load" totals={answers["totals"]} series={answers["series"]} hours={answers["hours"]} scope={read} />;
  const date = singleDayOf(read.range, useToday());
  const usual = date !== undefined && <DayPanel key="usual" scope={read} date={date} />;
  const sidePanels = hasVisitPages(read) ? SIDE_PANELS - 1 : SIDE_PANELS;
  return (
    <div class={isOld ? "view is-old" : "view"} data-testid="now-view" data-range={read.range.name}>
      <h1 class="hidden">{site === "*" ? "All sites" : site}, {read.range.words}</h1>
      <Problems known={known} answers={current} />
      <Figures active={answers["active"]} recent={answers["recent"]} totals={answers["totals"]} ended={answers["ended"]} scope={read} navigate={navigate} />
      {isNarrow ? (
        // On a phone, what is read now comes before the chart.
        [pages, usual, first, chart, visitPages, ...others, load]
      ) : (
        <>
          <div class="charts">
            {chart}
            {first}
          </div>
          {usual}
          <div class="tables">
            {pages}
            <div class="side">
              {visitPages}
              {others.slice(0, sidePanels)}
            </div>
          </div>
          <div class="thirds">
            {others.slice(sidePanels)}
            {load}
          </div>
        </>
      )}
      <AnswerFacts facts={answers["totals"]?.facts} answers={current} />
    </div>
  );
}

/** Returns the queries of a search by headline. Each stays the same object until its own inputs change, so typing does not repeat the largest. */
function useHeadlineQueries(scope: Scope, search: string, urls: string[]): Queries {
  const topHeadlines = useMemo(() => topHeadlinesQuery(scope), [scope]);
  const exactHeadlines = useMemo(() => exactHeadlinesQuery(scope, search), [scope, search]);
  const headlinePages = useMemo(() => headlinePagesQuery(scope, urls), [scope, urls]);
  return searchesHeadlines(scope, search) ? { topHeadlines, exactHeadlines, ...(urls.length > 0 && { headlinePages }) } : {};
}

/** Returns the URLs to query details for. URLs that left the table stay for a while, because each change of the set is a new query. */
function withNew(before: string[], pages: Entry[]): string[] {
  const urls = [...new Set(pages.map((row) => text(row, "url")))];
  if (urls.every((url) => before.includes(url))) return before;
  const together = [...new Set([...before, ...urls])];
  return (together.length > MAX_SHOWN ? urls : together).toSorted();
}
