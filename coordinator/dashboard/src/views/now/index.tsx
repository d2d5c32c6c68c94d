// Now view: who is reading, what they read, and if it is a good day.

import { AnswerFacts, Pending } from "../../parts/facts";
import { Problems, type ViewProps } from "../../parts/problems";
import { useScreen } from "../../parts/screen";
import { NARROW, useMedia, useToday } from "../../state/hooks";
import type { Schema } from "../../state/schema";
import { choosePanel } from "../../queries/panels";
import { type Scope, countQuery } from "../../queries";
import { useScope } from "../../queries/scope";
import { DayPanel, dayQueries } from "../../parts/usual/day-panel";
import "./now.css";
import { panelCards, usePanels } from "../traffic/cards";
import { GoalToday, goalQueries } from "./goal";
import { Pulse, pulseQueries } from "./pulse";
import { pageQueries } from "./rows";
import { Stories } from "./stories";
import { Reason, readReason } from "../../parts/usual/reason";
import { WHY, versusUsual } from "../../queries/usual";
import { sitesTitle } from "../../state/groups";

const SIDE_DIMENSIONS = [
  "visit_source",
  "section",
  "country",
  "device",
  "visit_channel",
  "visit_campaign",
  "source",
  "campaign",
  "referrer",
];
/** A reason arrives late, and takes its room from the chart. */
const DAY_CHART = { alone: { height: 160 }, belowReason: { height: 100 } };
const PHONE_DAY_CHART = { alone: { height: 110 }, belowReason: { height: 64 } };

function sidePanel(schema: Schema, { panels }: Pick<Scope, "panels">) {
  return choosePanel(
    "now.side",
    SIDE_DIMENSIONS.filter((name) => schema.dimensions.includes(name)),
    panels,
  );
}

export function NowView(props: ViewProps) {
  const { address, schema, navigate } = props;
  const { site } = address;
  const scope = useScope({ ...address, range: "30m", audience: "people", measure: "" }, schema);
  const panels = usePanels(scope, sidePanel);
  const { date } = useToday();
  const screen = useScreen(props, panels, {
    totals: countQuery(scope),
    ...pulseQueries(scope),
    ...dayQueries(scope, date),
    why: versusUsual({ ...countQuery(scope), from: "today" }, WHY),
    ...pageQueries(scope),
    ...panels.queries,
    ...goalQueries(scope),
  });
  const { answers, settings } = screen;
  const hasReason = readReason(answers["why"]) !== undefined;
  const size = (useMedia(NARROW) ? PHONE_DAY_CHART : DAY_CHART)[hasReason ? "belowReason" : "alone"];
  return (
    <div class={screen.class} data-testid="now-view">
      <h1 class="hidden">{sitesTitle(site)}, now</h1>
      <Problems {...screen} />
      {/* The answers decide which cards there are, and their sizes. */}
      {screen.hasAnswers ? (
        <div class="now">
          <Pulse answers={answers} scope={settings.scope} />
          <DayPanel day={answers["day"]} siteDay={answers["siteDay"]} scope={settings.scope} date={date} size={size}>
            {hasReason && <Reason answer={answers["why"]} navigate={navigate} />}
          </DayPanel>
          <GoalToday answers={answers} scope={settings.scope} address={address} navigate={navigate} />
          <Stories answers={answers} scope={settings.scope} address={address} navigate={navigate} />
          {panelCards(settings, answers, navigate)}
        </div>
      ) : (
        <Pending />
      )}
      <AnswerFacts facts={answers["totals"]?.facts} answers={screen.reported} />
    </div>
  );
}
