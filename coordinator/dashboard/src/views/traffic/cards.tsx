// Cards of dimensions in a view. A card whose first dimension has no values shows the next one that has some, or is
// left out.

import { useMemo, useState } from "preact/hooks";
import { figure, hasValues } from "../../answers/answer";
import type { Answers } from "../../live";
import { lazy } from "../../parts/lazy";
import { Breakdown, hasMap } from "../../parts/lists/breakdown";
import { EVENTS, type Scope, panelQueries, scopeOfEvents } from "../../queries";
import { MAP, isOfLink, isWanted, panelsOf, substitutes } from "../../queries/panels";
import { hasOnlyReturns } from "../../queries/returns";
import type { Navigate } from "../../state/hooks";

const WorldMap = lazy(async () => (await import("./world-map")).WorldMap);

/** Returns the settings of the cards, with their queries. */
export function usePanels(scope: Scope, choose = panelsOf) {
  const [opened, setOpened] = useState("");
  const panels = useMemo(() => choose(scope.schema, scope), [scope]);
  return { scope, panels, queries: panelQueries(scope, panels, opened), opened, setOpened };
}

/** Returns the cards. The settings must be those that the answers belong to. */
export function panelCards(
  { scope, panels, opened, setOpened }: ReturnType<typeof usePanels>,
  answers: Answers,
  navigate: Navigate,
) {
  return panels.flatMap((panel, at) => {
    const others = hasOnlyReturns(answers[`returns.${panel.name}`]) ? [] : substitutes(panel, scope);
    const filled = [panel.dimension, ...others].find((dimension) =>
      hasValues(answers[`panel.${panel.name}.${dimension}`], dimension, scope.measure),
    );
    const dimension = filled ?? panel.dimension;
    const answer = answers[`panel.${panel.name}.${dimension}`];
    // The card of sources always stays.
    if (at > 0 && filled === undefined && answer?.facts?.complete && !isWanted(panel, scope)) return [];
    const events = answers[`events.${panel.name}`];
    return (
      <Breakdown
        key={panel.name}
        panel={panel}
        scope={scope}
        dimension={dimension}
        answer={answer}
        internal={isOfLink(dimension) ? answers[`internal.${panel.name}`] : undefined}
        direct={filled === "visit_source" ? answers[`direct.${panel.name}`] : undefined}
        total={figure(answers["totals"], scope.measure)}
        isOpened={opened === panel.name}
        onOpened={setOpened}
        navigate={navigate}
        {...(hasValues(events, dimension, EVENTS) && {
          answer: events,
          scope: scopeOfEvents(scope, dimension),
          total: null,
        })}
      >
        {scope.panels[panel.name] === MAP && hasMap(panel, scope) && (
          <WorldMap answer={answer} scope={scope} navigate={navigate} />
        )}
      </Breakdown>
    );
  });
}
