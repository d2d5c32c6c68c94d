// Traffic view: the pages, sources and readers of a site in any time range.

import { AnswerFacts } from "../../parts/facts";
import { Figures } from "../../parts/figures";
import { linkTo } from "../../parts/link";
import { Problems, type ViewProps } from "../../parts/problems";
import { isConversion } from "../../state/schema";
import { panelCards, usePanels } from "./cards";
import { Lines, lineAnswers } from "./lines";
import { Details, detailQueries } from "./details";
import type { Queries } from "../../live";
import { revenueQuery, siteGoalQuery } from "../../queries/goals";
import { WHY, canHaveUsual, versusUsual } from "../../queries/usual";
import { type Scope, countQuery, overviewQueries, scopeOfUrls } from "../../queries";
import { useScope } from "../../queries/scope";
import { topPageQueries } from "./page-orders";
import { searchQueries } from "./search";
import { EarlierPages, UrlPanel } from "./url-panel";
import { useScreenWithImports } from "../../parts/imported";
import { IMPORTS_OF_PAGES } from "../../queries/imported";
import { Reason } from "../../parts/usual/reason";
import { sitesTitle } from "../../state/groups";

function goalQueries(scope: Scope): Queries {
  const goal = siteGoalQuery(scope);
  const { beside, compared, versus } = scope.range;
  if (!goal) return {};
  const queries: Queries = { goal, goalRevenue: revenueQuery(goal, scope.schema) };
  if (beside && compared) queries["goalVersus"] = { ...goal, ...compared, versus };
  else if (canHaveUsual(scope.range)) queries["goalVersus"] = versusUsual(goal, WHY);
  return queries;
}

export function TrafficView(props: ViewProps) {
  const { address, schema, sites, navigate } = props;
  const { site, all, search } = address;
  const scope = useScope(address, schema);
  const panels = usePanels(scope);
  const screen = useScreenWithImports(IMPORTS_OF_PAGES, props, panels, {
    ...overviewQueries(scope),
    ...(canHaveUsual(scope.range) && { why: versusUsual(countQuery(scope), WHY) }),
    ...(all ? searchQueries(scopeOfUrls(scope), search) : topPageQueries(scopeOfUrls(scope))),
    ...panels.queries,
    ...goalQueries(scope),
    ...detailQueries(scope, panels.opened),
  });
  const { answers, settings } = screen;
  const read = settings.scope;
  const pages = { answers, address, scope: scopeOfUrls(read), navigate };
  const [sources, ...others] = panelCards(settings, answers, navigate);
  return (
    <div class={screen.class} data-testid="traffic-view" data-range={read.range.name}>
      <h1 class="hidden">
        {sitesTitle(site)}, {read.range.words}
      </h1>
      <Problems {...screen} />
      {isConversion(schema, read.measure) && (
        <p class="band" data-kind="note">
          <span>
            Pages and sections are those on which this was counted.{" "}
            <a {...linkTo(address, { view: "goals", measure: "" }, navigate)}>Goals</a> shows the pages that led there.
          </span>
        </p>
      )}
      <div class="overview">
        <Figures answers={answers} scope={read} />
        {!answers["imported"] && <Reason answer={answers["why"]} navigate={navigate} />}
        <Reason answer={answers["goalVersus"]} navigate={navigate} />
        <Lines {...lineAnswers(answers, read)} scope={read} navigate={navigate} />
      </div>
      <div class={answers["earlierUrls"] ? "tables compared" : "tables"}>
        <UrlPanel {...pages} sites={sites} />
        <EarlierPages {...pages} />
        {sources}
      </div>
      <div class="thirds quiet">{others}</div>
      <Details settings={settings} answers={answers} address={address} navigate={navigate} />
      <AnswerFacts facts={answers["totals"]?.facts} answers={screen.reported} />
    </div>
  );
}
