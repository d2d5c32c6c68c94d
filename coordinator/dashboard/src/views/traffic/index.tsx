// Traffic view: the pages, sources and readers of a site in any time range.
//
// Owns: the open queries, and the effects of clicks. Does not own: the look of numbers and charts (parts).

import { AnswerFacts } from "../../parts/facts";
import { Figures } from "../../parts/figures";
import { linkTo } from "../../parts/link";
import { Problems, type ViewProps } from "../../parts/problems";
import { useScreen } from "../../parts/screen";
import { isConversion } from "../../state/schema";
import { panelCards, usePanels } from "./cards";
import { Lines, lineAnswers } from "./lines";
import { Load } from "./load";
import { overviewQueries, scopeOfUrls } from "../../queries";
import { useScope } from "../../queries/scope";
import { topPageQueries } from "./page-orders";
import { searchQueries } from "./search";
import { UrlPanel } from "./url-panel";
import { VisitPages, visitPagesQueries } from "./visit-pages";

export function TrafficView(props: ViewProps) {
  const { address, schema, sites, navigate } = props;
  const { site, all, search } = address;
  const scope = useScope(address, schema);
  const panels = usePanels(scope);
  const { opened, setOpened } = panels;
  const screen = useScreen(props, panels, {
    ...overviewQueries(scope),
    ...(all ? searchQueries(scopeOfUrls(scope), search) : topPageQueries(scopeOfUrls(scope))),
    ...visitPagesQueries(scope, opened),
    ...panels.queries,
  });
  const { answers, settings } = screen;
  const read = settings.scope;
  const [sources, beside, ...others] = panelCards(settings, answers, navigate);
  return (
    <div class={screen.class} data-testid="traffic-view" data-range={read.range.name}>
      <h1 class="hidden">
        {site === "*" ? "All sites" : site}, {read.range.words}
      </h1>
      <Problems {...screen} />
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
        usual={answers["usual"]}
        scope={read}
      />
      <div class="charts">
        <Lines {...lineAnswers(answers, read)} scope={read} navigate={navigate} />
        {sources}
      </div>
      <div class="tables">
        <UrlPanel answers={answers} address={address} scope={scopeOfUrls(read)} sites={sites} navigate={navigate} />
        <div class="side">
          <VisitPages
            pages={answers["visits.pages"]}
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
      <AnswerFacts facts={answers["totals"]?.facts} answers={screen.reported} />
    </div>
  );
}
