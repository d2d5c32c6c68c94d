// Cards of dimensions in a view. A card whose first dimension has no values shows the next one that has some, or is
// left out.
//
// Owns: the search for those dimensions.
// Does not own: the assignment of dimensions to cards (queries/panels.ts), a card (parts/lists/breakdown.tsx).

import { useEffect, useMemo, useState } from "preact/hooks";
import type { LiveState, Queries } from "../../live";
import { Breakdown, hasValues, panelAnswers, panelFilters } from "../../parts/lists/breakdown";
import type { Navigate } from "../../state/hooks";
import type { Ask } from "../../queries/asking";
import { usePolled } from "../../queries/polled";
import { type PanelChoice, panelsOf, substitutes } from "../../queries/panels";
import { type Scope, panelQueries, valuesQuery } from "../../queries";

type Answers = LiveState["answers"];

const SEARCH_MS = 120_000;

/** Returns the queries of the cards, and their settings for `useCards`. */
export function usePanels(scope: Scope, choose = panelsOf) {
  const [opened, setOpened] = useState("");
  const [empty, setEmpty] = useState<string[]>([]);
  const plain = useMemo(() => choose(scope.schema, scope), [scope]);
  const lacking = plain.filter(({ name }) => empty.includes(name));
  const key = JSON.stringify([lacking, scope.site, scope.range.name, scope.where, scope.measure]);
  const { value: fallbacks = {} } = usePolled((ask) => findFallbacks(ask, scope, lacking), key, SEARCH_MS);
  const panels = useMemo(
    () => plain.map((panel) => ({ ...panel, fallback: fallbacks[panel.name] })),
    [plain, JSON.stringify(fallbacks)],
  );
  const queries = useMemo(() => panelQueries(scope, panels, opened), [panels, opened]);
  return { scope, panels, queries, opened, setOpened, setEmpty };
}

/**
 * Returns the names of the answers that a view waits for. It would flicker if it waited for fallbacks, which are found
 * later.
 */
export function awaited(queries: Queries): string[] {
  return Object.keys(queries).filter((name) => !name.endsWith(".fallback"));
}

/** Returns the cards. The settings must be those that the answers belong to. */
export function useCards(
  { scope, panels, opened, setOpened, setEmpty }: ReturnType<typeof usePanels>,
  answers: Answers,
  navigate: Navigate,
) {
  const empty = panels.filter((panel) => isEmpty(panel, scope, answers));
  const searched = empty.filter(({ name }) => answers[`panel.${name}`]?.rows.length).map(({ name }) => name);
  useEffect(() => setEmpty(searched), [searched.join()]);
  // The card of sources always stays.
  const shown = panels.filter(
    (panel, at) => at === 0 || !empty.includes(panel) || answers[`panel.${panel.name}.fallback`],
  );
  return shown.map((panel) => (
    <Breakdown
      key={panel.name}
      panel={panel}
      scope={scope}
      {...panelAnswers(panel, answers, scope.measure)}
      {...panelFilters(panel, scope.where)}
      isOpened={opened === panel.name}
      onOpened={setOpened}
      navigate={navigate}
    />
  ));
}

function isEmpty({ name, dimension }: PanelChoice, scope: Scope, answers: Answers): boolean {
  const answer = answers[`panel.${name}`];
  const isWanted = scope.panels[name] === dimension || Object.hasOwn(scope.where, dimension);
  return !isWanted && answer?.facts?.complete === true && !hasValues(answer, dimension, scope.measure);
}

async function findFallbacks(ask: Ask, scope: Scope, panels: PanelChoice[]): Promise<Record<string, string>> {
  const fallbacks: Record<string, string> = {};
  for (const panel of panels) {
    for (const dimension of substitutes(panel, scope)) {
      if (!hasValues(await ask(valuesQuery(scope, dimension, 2)), dimension, scope.measure)) continue;
      fallbacks[panel.name] = dimension;
      break;
    }
  }
  return fallbacks;
}
