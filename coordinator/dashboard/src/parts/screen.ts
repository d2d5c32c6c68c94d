// The one request of a view, and the answers that it shows.
//
// Answers appear together, so no card or column moves another. When the queries change, the old answers stay until the
// new ones are there.

import { useEffect, useRef } from "preact/hooks";
import { number } from "../answers/answer";
import { completenessOf, lacksHours } from "../answers/completeness";
import { type Answer, type Answers, type Queries, type Query, useLive } from "../live";
import type { Scope } from "../queries";
import { readerNotice, readerQueries } from "../queries/readers";
import { avoidOldHours } from "../state/hooks";
import { type ViewProps, useConnectionReport } from "./problems";
import { hasSeveral } from "../state/groups";

export interface ViewScreen<Settings = unknown> {
  answers: Answers;
  /** False until the first answers are there. */
  hasAnswers: boolean;
  /** Settings that the answers belong to. */
  settings: Settings;
  /** Class of the view. It dims old answers. */
  class: string;
  /** Answers whose gaps the view tells about. */
  reported: Answers;
  error: string | undefined;
  notice: string | undefined;
}

export interface ScreenOptions {
  /** Old answers stay only while the site and this text are the same. */
  subject?: string | undefined;
  everyMs?: number | undefined;
}

export function useScreen<Settings extends { scope: Scope }>(
  { address, onConnection }: ViewProps,
  settings: Settings,
  ofView: Queries,
  { subject, everyMs }: ScreenOptions = {},
): ViewScreen<Settings> {
  const queries = { ...ofView, ...readerQueries(settings.scope) };
  const live = useLive(queries, address.every || everyMs);
  useConnectionReport(live.connection, onConnection);
  const arrived = Object.entries(live.answers);
  const needsWholeDays = arrived.some(([name, answer]) => !queries[name]?.isLate && lacksHours(answer));
  useEffect(() => {
    if (needsWholeDays) avoidOldHours();
  }, [needsWholeDays]);

  const usable = arrived.filter(([name, answer]) => queries[name]?.isOptional || hasData(answer));
  const reported = Object.fromEntries(arrived.filter(([name, answer]) => answer && isReported(queries[name], answer)));
  const key = `${address.site} ${subject}`;
  const kept = useRef<{ key: string; answers: Answers; reported: Answers; settings: Settings }>(undefined);
  if (live.isLoaded) kept.current = { key, answers: Object.fromEntries(usable), reported, settings };
  const shown = kept.current?.key === key ? kept.current : undefined;
  return {
    answers: shown?.answers ?? {},
    hasAnswers: shown !== undefined,
    settings: shown?.settings ?? settings,
    class: shown && !live.isLoaded ? "view is-old" : "view",
    reported: { ...shown?.reported, ...reported },
    error: live.error,
    notice: readerNotice(settings.scope, live.answers),
  };
}

/** A missing usual is told where it would stand, because all numbers are right without it. */
function isReported(query: Query | undefined, answer: Answer): boolean {
  // After a restart only the last minutes are missing, and their figure says so. The cards of all sites do not.
  if (["reading", "active"].includes(query?.measures[0] ?? "")) return hasSeveral(query?.site ?? "");
  return !query?.isOptional || (!query.versus?.startsWith("usual") && completenessOf({ answer }).isTemporary);
}

/** Returns false if no part of the cluster has contributed to an answer. Its zeros would look like numbers. */
function hasData(answer: Answer | undefined): boolean {
  if (!answer?.facts || answer.facts.complete || answer.facts.shardsAnswered > 0) return true;
  // The gap may be that of the headlines alone.
  return answer.rows.some((row) => row.some(number));
}
