// Screen of a view that also shows imported history.

import { useEffect, useMemo, useState } from "preact/hooks";
import type { Queries } from "../../live";
import type { ViewProps } from "../../parts/problems";
import { type ViewScreen, useScreen } from "../../parts/screen";
import type { Scope } from "../../queries";
import { importsEnd, withImportAnswers, withImportQueries } from "../../queries/imported";

function periodKey({ site, range }: Scope): string {
  return `${site} ${range.from} ${range.to}`;
}

export function useScreenWithImports<Settings extends { scope: Scope }>(
  props: ViewProps,
  settings: Settings,
  queries: Queries,
  subject?: string,
): ViewScreen<Settings> {
  const [known, setKnown] = useState<{ period: string; end: string }>();
  const end = known?.period === periodKey(settings.scope) ? known.end : undefined;
  const screen = useScreen(props, { ...settings, end }, withImportQueries(settings.scope, queries, end), { subject });
  const period = periodKey(screen.settings.scope);
  const neededEnd = importsEnd(screen.settings.scope, screen.answers);
  useEffect(() => setKnown(neededEnd === undefined ? undefined : { period, end: neededEnd }), [period, neededEnd]);
  const answers = useMemo(() => withImportAnswers(screen.answers), Object.values(screen.answers));
  // Pages that were counted until another end may have a day twice.
  if (neededEnd !== screen.settings.end) return { ...screen, class: "view is-old" };
  return neededEnd === undefined ? screen : { ...screen, answers };
}
