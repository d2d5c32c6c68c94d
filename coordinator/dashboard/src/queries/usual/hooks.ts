// Hooks that keep comparisons with the usual up to date.

import { useRef } from "preact/hooks";
import { useToday } from "../../state/hooks";
import { STEP_SECONDS } from "../../state/ranges";
import { readerFilters } from "../../state/readers";
import { dateOf, wallClock } from "../../state/zone";
import { type Scope, countOf, figuresOf, filtersOf } from "../index";
import type { Story } from "../byline";
import type { Ask } from "../asking";
import type { Standing } from "./curves";
import { type Subject, loadDay, loadEarlierDays, standingOfDay } from "./day";
import { type PeriodSubject, type UsualPeriod, loadUsualPeriod, renewalSeconds } from "./period";
import { type Polled, usePolled } from "../polled";
import { StoryArchive } from "./story-archive";

const DAY = STEP_SECONDS["1d"];
const TODAY_MS = 5_000;
const PAST_MS = 600_000;
/** Pause between two looks for stories without a current verdict. Most looks need no query. */
const LOOK_MS = 1_000;

/** The value is null if there is no usual, and undefined while that is not known. */
export type Usual = Polled<UsualPeriod | null | undefined>;

export function useUsualPeriod(subject: PeriodSubject | undefined): Usual {
  const pauseMs = subject ? renewalSeconds(subject.range) * 1_000 : PAST_MS;
  return usePolled(
    async (ask, now) => subject && loadUsualPeriod(ask, subject, now),
    JSON.stringify(subject ?? null),
    pauseMs,
  );
}

/** Returns the subject of the figures and the chart of a view. */
export function figuresSubject(scope: Scope): PeriodSubject {
  const { site, range, where, audience, measure } = scope;
  return {
    site,
    range,
    count: countOf(scope),
    totals: [{ filters: filtersOf(where, audience), measures: figuresOf(scope) }],
    charted: measure,
  };
}

async function loadUntilNow(ask: Ask, subject: Subject, now: number) {
  const position = dateOf(now) > subject.date ? DAY : wallClock(now) % DAY;
  return { day: await loadDay(ask, subject, position), position };
}

/** Returns a day until now, the same weekdays before it, and the verdict. */
export function useUsualDay(scope: Scope, date: string) {
  const subject = { site: scope.site, count: countOf(scope), filters: filtersOf(scope.where, scope.audience), date };
  const key = JSON.stringify(subject);
  const { value: own, problem } = usePolled(
    (ask, now) => loadUntilNow(ask, subject, now),
    key,
    date === useToday().date ? TODAY_MS : PAST_MS,
  );
  const { value: earlier, problem: earlierProblem } = usePolled((ask) => loadEarlierDays(ask, subject), key, PAST_MS);
  return {
    own,
    earlier,
    standing: own && earlier && standingOfDay(own.day, own.position, earlier),
    problem: problem ?? earlierProblem,
  };
}

/** Editors go back and forth between the list and its stories, so the archive outlives a view. */
let lastArchive: [archive: StoryArchive, key: string] | undefined;

/**
 * Returns the archive of the site's stories, and a key that changes with it. Of the filters, only those of readers
 * apply.
 */
export function useStoryArchive(scope: Scope): [archive: StoryArchive, key: string] {
  const subject = {
    site: scope.site,
    count: countOf(scope),
    hasSections: scope.schema.dimensions.includes("section"),
    filters: filtersOf(readerFilters(scope.where)),
  };
  const key = JSON.stringify(subject);
  if (lastArchive?.[1] !== key) lastArchive = [new StoryArchive(subject), key];
  return lastArchive;
}

/** Returns the verdicts of a list of stories that changes all the time, by URL. */
export function useStoryStandings(scope: Scope, stories: Story[]): Polled<Map<string, Standing | undefined>> {
  const [archive, key] = useStoryArchive(scope);
  const listed = useRef(stories);
  listed.current = stories;
  return usePolled((ask, now) => archive.standings(ask, listed.current, now), key, LOOK_MS);
}
