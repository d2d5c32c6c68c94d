// Traffic view: the pages, sources and readers of a site in any time range.
//
// Owns: the open queries, and the effects of clicks. Does not own: the look of numbers and charts (parts).

import { useEffect, useMemo, useState } from "preact/hooks";
import { type Queries, useLive } from "../../live";
import { type Entry, entries, text } from "../../answers/answer";
import { AnswerFacts } from "../../parts/facts";
import { currentAnswers, useConsistentAnswers, useLastAnswers } from "../../answers/last-answers";
import { Figures } from "../../parts/figures";
import { linkTo } from "../../parts/link";
import { Problems, type ViewProps, useConnectionReport } from "../../parts/problems";
import { isConversion } from "../../state/schema";
import { figuresSubject, useUsualPeriod } from "../../queries/usual/hooks";
import { Lines } from "./lines";
import { Load } from "./load";
import { orderedPages, pageQueries } from "./page-orders";
import { type Scope, TOP_URLS, allUrlQueries, overviewQueries, scopeOfUrls } from "../../queries";
import { useScope } from "../../queries/scope";
import {
  HEADLINE_ANSWERS,
  MAX_HEADLINE_PAGES,
  exactHeadlinesQuery,
  headlinePagesQuery,
  headlineUrls,
  matchingHeadlines,
  searchesHeadlines,
  topHeadlinesQuery,
} from "./search";
import { UrlPanel } from "./url-panel";
import { awaited, useCards, usePanels } from "./use-panels";
import { VisitPages, canShareTitles, visitPagesQueries } from "./visit-pages";

/** Names of the answers for the table of URLs, and for the details of each URL. */
const LISTS = ["urls", "now", "rising", "longest", "allUrls", ...HEADLINE_ANSWERS] as const;
const URL_DETAILS = ["urlNumbers", "urlActive", "urlSteps", "urlTitles"] as const;

/** Maximum number of URLs with details, including those that have left the table. */
const MAX_SHOWN = 2 * TOP_URLS;

export function TrafficView({ address, schema, sites, navigate, onConnection }: ViewProps) {
  const { site, all, search } = address;
  const scope = useScope(address, schema);
  const [shown, setShown] = useState<string[]>([]);
  const panels = usePanels(scope);
  const { opened, setOpened } = panels;
  const sharesTitles = !all && canShareTitles(scope, opened);
  const whole = useMemo(
    () => ({ ...overviewQueries(scope), ...panels.queries, ...visitPagesQueries(scope, opened, sharesTitles) }),
    [panels.queries, sharesTitles],
  );
  const ofUrls = useMemo(() => scopeOfUrls(scope), [scope]);
  const listed = useMemo(
    () => (all ? allUrlQueries(ofUrls, search) : pageQueries(ofUrls, shown)),
    [ofUrls, all, search, shown],
  );
  const [matchingUrls, setMatchingUrls] = useState<string[]>([]);
  const headlines = useHeadlineQueries(ofUrls, all ? search : "", matchingUrls);
  const known = useLive({ ...whole, ...listed, ...headlines }, address.every || undefined);
  const { topHeadlines, exactHeadlines } = known.answers;
  useEffect(() => {
    const urls = headlineUrls(matchingHeadlines(known.answers, ofUrls, search), search)
      .slice(0, MAX_HEADLINE_PAGES)
      .sort();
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
  const { answers, settings, isOld } = useConsistentAnswers(known, awaited(whole), panels, site);
  const read = settings.scope;
  // The usual waits, so that it does not delay the numbers themselves.
  const usual = useUsualPeriod(answers["totals"] && figuresSubject(read));
  const lists = useLastAnswers(known, LISTS, `${site} ${scope.audience}`);
  const details = useLastAnswers(known, URL_DETAILS, `${site} ${scope.audience} ${scope.range.name} ${scope.measure}`);
  const current = currentAnswers(known, { ...answers, ...lists, ...details });

  const pages = useMemo(
    () => (
      <UrlPanel
        key="pages"
        answers={{ ...lists, ...details }}
        address={address}
        scope={scopeOfUrls(read)}
        sites={sites}
        navigate={navigate}
      />
    ),
    [...LISTS.map((name) => lists[name]), ...URL_DETAILS.map((name) => details[name]), address, read, sites, navigate],
  );
  const [sources, beside, ...others] = useCards(settings, answers, navigate);
  return (
    <div class={isOld ? "view is-old" : "view"} data-testid="traffic-view" data-range={read.range.name}>
      <h1 class="hidden">
        {site === "*" ? "All sites" : site}, {read.range.words}
      </h1>
      <Problems known={known} answers={current} />
      {isConversion(schema, read.measure) && (
        <p class="band" data-kind="note">
          <span>
            Pages and sections are those on which this was counted.{" "}
            <a {...linkTo(address, { view: "goals", measure: "" }, navigate)}>Goals</a> shows the stories that led
            there.
          </span>
        </p>
      )}
      <Figures
        active={answers["active"]}
        totals={answers["totals"]}
        ended={answers["ended"]}
        usual={usual}
        scope={read}
      />
      <div class="charts">
        <Lines answer={answers["series"]} earlier={answers["earlier"]} usual={usual} scope={read} navigate={navigate} />
        {sources}
      </div>
      <div class="tables">
        {pages}
        <div class="side">
          <VisitPages
            pages={answers["visits.pages"]}
            titles={answers["visits.titles"] ?? details["urlTitles"]}
            address={address}
            scope={read}
            isOpened={opened === "visits"}
            onOpened={setOpened}
            navigate={navigate}
          />
          {beside}
        </div>
      </div>
      <div class="thirds">
        {others}
        <Load totals={answers["totals"]} answer={answers["series"]} scope={read} />
      </div>
      <AnswerFacts facts={answers["totals"]?.facts} answers={current} />
    </div>
  );
}

/**
 * Returns the queries of a search by headline. Each stays the same object until its own inputs change, so typing does
 * not repeat the largest.
 */
function useHeadlineQueries(scope: Scope, search: string, urls: string[]): Queries {
  const topHeadlines = useMemo(() => topHeadlinesQuery(scope), [scope]);
  const exactHeadlines = useMemo(() => exactHeadlinesQuery(scope, search), [scope, search]);
  const headlinePages = useMemo(() => headlinePagesQuery(scope, urls), [scope, urls]);
  return searchesHeadlines(scope, search)
    ? { topHeadlines, exactHeadlines, ...(urls.length > 0 && { headlinePages }) }
    : {};
}

/**
 * Returns the URLs to query details for. URLs that left the table stay for a while, because each change of the set is a
 * new query.
 */
function withNew(before: string[], pages: Entry[]): string[] {
  const urls = [...new Set(pages.map((row) => text(row, "url")))];
  if (urls.every((url) => before.includes(url))) return before;
  const together = [...new Set([...before, ...urls])];
  return (together.length > MAX_SHOWN ? urls : together).toSorted();
}
