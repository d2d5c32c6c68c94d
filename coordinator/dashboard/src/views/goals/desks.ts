// Conversions by the authors, the section or the tags of the credited pages.
//
// Conversions and revenue are sums over these pages. Distinct visitors are not, so a row with several pages needs a
// query of its own.

import { useMemo, useRef } from "preact/hooks";
import { groupRows, number } from "../../answers/answer";
import { type Schema, desksOf } from "../../state/schema";
import { type Ask, storedRows } from "../../queries/asking";
import { renewalSeconds } from "../../queries/usual/period";
import { type Polled, usePolled } from "../../queries/polled";
import { type Bylines, storyValues } from "./bylines";
import { type Question, convertingQuery } from "./goal";
import { type GoalRow, OTHERS, summed } from "./rows";

/** Rows that get a query. A site can have hundreds of tags. */
const MAX_QUERIES = 20;
const LOOK_MS = 1_000;

interface DeskRow extends GoalRow {
  stories: string[];
}

/** Converting visitors by value. `state` identifies the conversions that they belong to. */
type DeskVisitors = ReadonlyMap<string, { state: string; converting: number | null }>;

/** Returns the dimensions of which some credited page has a value. */
export function usedDesks(schema: Schema, bylines: Bylines | undefined, stories: Question["stories"]): string[] {
  const urls = stories ?? [...(bylines?.keys() ?? [])];
  const pages = urls.map((url) => [url, bylines?.get(url)] as const);
  return desksOf(schema).filter((desk) =>
    pages.some(([url, byline]) => byline && storyValues(url, byline, desk).some(Boolean)),
  );
}

export function deskRows(stories: GoalRow[], bylines: Bylines, dimension: string): DeskRow[] {
  const credited: (GoalRow & { desk: string })[] = [];
  const remainders: GoalRow[] = [];
  for (const story of stories) {
    const byline = bylines.get(story.value);
    if (story.remainder === undefined && byline)
      credited.push(...storyValues(story.value, byline, dimension).map((desk) => ({ ...story, desk })));
    else remainders.push(story);
  }
  return [
    ...[...groupRows(credited, ({ desk }) => desk)].map(([value, rows]) => ({
      value,
      stories: rows.map((row) => row.value).sort(),
      ...summed(rows),
    })),
    ...[...groupRows(remainders, ({ remainder = OTHERS }) => remainder)].map(([remainder, rows]) => ({
      value: "",
      stories: [],
      remainder,
      ...summed(rows),
    })),
  ];
}

/**
 * Returns the converting visitors of the largest rows with several pages. A row is asked again as soon as its
 * conversions change.
 */
export function useDeskVisitors(question: Question, rows: DeskRow[]): Polled<DeskVisitors> {
  const key = JSON.stringify([question.desk, question.scope.where, convertingQuery(question, [])]);
  const cache = useMemo<{ visitors: DeskVisitors }>(() => ({ visitors: new Map() }), [key]);
  const wanted = useRef(rows);
  wanted.current = rows
    .filter(({ stories }) => stories.length > 1)
    .sort((a, b) => b.conversions - a.conversions)
    .slice(0, MAX_QUERIES);
  async function renew(ask: Ask, now: number): Promise<DeskVisitors> {
    const listed = wanted.current;
    const kept = [...cache.visitors].filter(([value]) => listed.some((row) => row.value === value));
    if (kept.length < cache.visitors.size) cache.visitors = new Map(kept);
    // One conversion may leave a sliding range while another enters it.
    const period = Math.floor(now / renewalSeconds(question.scope.range));
    for (const { value, stories, conversions } of listed) {
      const state = JSON.stringify([stories, conversions, period]);
      if (cache.visitors.get(value)?.state === state) continue;
      const [totals] = storedRows(await ask(convertingQuery(question, stories))) ?? [];
      cache.visitors = new Map(cache.visitors).set(value, {
        state,
        converting: number(totals?.[question.terms.converting]) || null,
      });
    }
    return cache.visitors;
  }
  return usePolled(renew, key, LOOK_MS);
}
