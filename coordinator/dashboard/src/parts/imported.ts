// Screens of views whose days can be imported. Each one includes these days, or says that it does not.

import { useEffect, useMemo, useState } from "preact/hooks";
import { withoutComparisons } from "../answers/imported";
import type { Queries } from "../live";
import type { Scope } from "../queries";
import { type ImportEnds, type ImportPlan, PROBES, probeNotice } from "../queries/imported";
import type { ViewProps } from "./problems";
import { type ScreenOptions, type ViewScreen, useScreen } from "./screen";

interface Options extends ScreenOptions {
  /** True if the view itself takes out the comparisons that its probe rules out. */
  keepsComparisons?: boolean;
}

function periodKey({ site, range }: Scope): string {
  return `${site} ${range.from} ${range.to} ${range.beside?.name}`;
}

/** Returns a screen that includes imported days, as far as the plan allows. */
export function useScreenWithImports<Settings extends { scope: Scope }>(
  plan: ImportPlan,
  props: ViewProps,
  settings: Settings,
  queries: Queries,
  options?: Options,
): ViewScreen<Settings> {
  const [known, setKnown] = useState<{ period: string; ends: ImportEnds }>();
  const ends = known?.period === periodKey(settings.scope) ? known.ends : undefined;
  const asked = plan.addQueries(settings.scope, queries, ends);
  const screen = useScreenWithImportNotice(props, { ...settings, ends }, asked, options);
  const period = periodKey(screen.settings.scope);
  const needed = plan.findEnds(screen.settings.scope, screen.answers);
  useEffect(() => setKnown(needed && { period, ends: needed }), [period, JSON.stringify(needed)]);
  const answers = useMemo(() => plan.addAnswers(screen.answers), [screen.answers]);
  // Pages that were counted until another end may have a day twice.
  if (JSON.stringify(needed) !== JSON.stringify(screen.settings.ends)) return { ...screen, class: "view is-old" };
  return needed ? { ...screen, answers } : screen;
}

/** Returns a screen with a notice and without comparisons, if a probe among its queries finds imported days. */
export function useScreenWithImportNotice<Settings extends { scope: Scope }>(
  props: ViewProps,
  settings: Settings,
  queries: Queries,
  options?: Options,
): ViewScreen<Settings> {
  const screen = useScreen(props, settings, queries, options);
  const notice = probeNotice(screen.answers);
  const answers = useMemo(
    () => (notice === undefined || options?.keepsComparisons ? screen.answers : withoutComparisons(screen.answers)),
    [Object.keys(screen.answers).join(), ...Object.values(screen.answers)],
  );
  // An import can change any day, so a probe has gaps that the numbers of the view do not have.
  const reported = Object.fromEntries(Object.entries(screen.reported).filter(([name]) => !PROBES.includes(name)));
  return { ...screen, answers, reported, notice: [screen.notice, notice].filter(Boolean).join(" ") || undefined };
}
