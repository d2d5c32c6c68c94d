// Now view: who is reading, what they read, and if it is a good day.
//
// Owns: the open queries, and the layout. Does not own: any other time range (traffic).

import { useEffect, useMemo, useState } from "preact/hooks";
import { figure } from "../../answers/answer";
import { currentAnswers, useConsistentAnswers } from "../../answers/last-answers";
import { useLive } from "../../live";
import { AnswerFacts } from "../../parts/facts";
import { Problems, type ViewProps, useConnectionReport } from "../../parts/problems";
import { useToday } from "../../state/hooks";
import type { Schema } from "../../state/schema";
import { choosePanel } from "../../queries/panels";
import { type Scope, countOf, filtersOf } from "../../queries";
import { useScope } from "../../queries/scope";
import { awaited, useCards, usePanels } from "../traffic/use-panels";
import { DayPanel } from "../../parts/usual/day-panel";
import "./now.css";
import { Pulse, pulseQueries } from "./pulse";
import { pageQueries } from "./rows";
import { Stories } from "./stories";

const SIDE_DIMENSIONS = ["visit_source", "section", "country", "device", "visit_campaign", "source", "referrer"];
const DAY_CHART = { height: 120 };

function sidePanel(schema: Schema, { panels }: Pick<Scope, "panels">) {
  return choosePanel(
    "now.side",
    SIDE_DIMENSIONS.filter((name) => schema.dimensions.includes(name)),
    panels,
  );
}

export function NowView({ address, schema, navigate, onConnection }: ViewProps) {
  const { site } = address;
  const scope = useScope({ ...address, range: "30m", audience: "people", measure: "" }, schema);
  const panels = usePanels(scope, sidePanel);
  const [hasReaders, setHasReaders] = useState(true);
  const queries = useMemo(() => {
    const totals = {
      site,
      filters: filtersOf(scope.where),
      from: scope.range.from,
      to: scope.range.to,
      measures: [countOf(scope)],
    };
    return { totals, ...pulseQueries(scope), ...pageQueries(scope, hasReaders), ...panels.queries };
  }, [panels.queries, hasReaders]);
  const live = useLive(queries, address.every || undefined);
  useConnectionReport(live.connection, onConnection);
  const { answers, settings, isOld } = useConsistentAnswers(live, awaited(queries), panels, site);
  // A list that is not cut has all pages in either order.
  const needsViews =
    answers["pages"]?.facts?.truncated === true &&
    answers["active"] !== undefined &&
    !figure(answers["active"], "active");
  useEffect(() => setHasReaders(!needsViews), [needsViews]);
  const current = currentAnswers(live, answers);
  const cards = useCards(settings, answers, navigate);
  const { date } = useToday();
  return (
    <div class={isOld ? "view is-old" : "view"} data-testid="now-view">
      <h1 class="hidden">{site === "*" ? "All sites" : site}, now</h1>
      <Problems known={live} answers={current} />
      <div class="now">
        <Pulse answers={answers} scope={settings.scope} />
        <DayPanel scope={scope} date={date} size={DAY_CHART} />
        <Stories answers={answers} scope={settings.scope} address={address} navigate={navigate} />
        {cards}
      </div>
      <AnswerFacts facts={answers["totals"]?.facts} answers={current} />
    </div>
  );
}
