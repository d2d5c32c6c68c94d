// Views of a story by its age, and those of the stories that it is compared with.
//
// Owns: the sample of stories.
// Does not own: its queries (story-archive.ts), the arithmetic (curves.ts), the words (story-panel.tsx).
//
// Invariants:
// * The views of a story have no influence on its place in the sample.
// * Each story of the sample was counted from its publication until the end of the comparison, so all ages have the
// same stories.

import { STEP_SECONDS } from "../../state/ranges";
import type { Story } from "../byline";
import { type Curve, type Standing, standingOf, usualAt, viewsUntil } from "./curves";

const { "5m": BUCKET, "1h": HOUR, "1d": DAY } = STEP_SECONDS;

export const MAX_AGE = 2 * DAY;
export const MIN_STORIES = 10;
const MAX_STORIES = 60;
/** Age from which a story is compared. It also covers clocks that differ a little. */
export const MIN_AGE = 60;
const HORIZONS = [3 * HOUR, 6 * HOUR, 12 * HOUR, DAY];
/** Age beyond the current one that a sample covers at least, so that it lasts until the next one is loaded. */
const RESERVE = 2 * BUCKET;

export interface StoryViews {
  curve: Curve;
  /** Age until which the curve is complete. */
  age: number;
}

export interface Sample {
  /** Fewer than `MIN_STORIES` if there are no more. */
  stories: Story[];
  /** Empty for stories of the whole site. */
  section: string;
  /** Age that all of them have reached. */
  until: number;
}

export interface UsualStories extends Sample {
  /** Empty if there are too few stories. */
  curves: Curve[];
  /** False if counting may have begun after the publication of the story. */
  isCounted: boolean;
}

/** Returns the age at which the chart of a story ends. */
export function horizonOf(age: number): number {
  return HORIZONS.find((horizon) => horizon >= age * 1.25) ?? MAX_AGE;
}

/**
 * Chooses the stories to compare with: those of the section if there are enough, and for the whole chart if enough are
 * that old.
 */
export function sampleOf(candidates: readonly Story[], story: Story, countedFrom: number, now: number): Sample {
  const age = now - story.published;
  const others = candidates.filter(({ url, published }) => url !== story.url && published >= countedFrom);
  const ordered = others.toSorted((a, b) => a.published - b.published || (a.url < b.url ? -1 : 1));
  let sample: Sample = { stories: [], section: "", until: 0 };
  for (const section of new Set([story.section, ""])) {
    for (const until of [horizonOf(age), Math.min(MAX_AGE, age + RESERVE)]) {
      const stories = ordered.filter(
        (other) => other.published + until <= now && (section === "" || other.section === section),
      );
      sample = { stories: evenlySpread(stories, MAX_STORIES), section, until };
      if (stories.length >= MIN_STORIES) return sample;
    }
  }
  return sample;
}

/** Returns the middle item of each of `count` equal parts. */
function evenlySpread<T>(items: T[], count: number): T[] {
  if (items.length <= count) return items;
  return Array.from({ length: count }, (_, n) => items[Math.floor(((n + 0.5) * items.length) / count)] as T);
}

/** Compares a story at its age, or at the highest age of the sample. */
export function storyStanding(own: StoryViews, { curves, until }: UsualStories): Standing & { age: number } {
  const age = curves.length > 0 ? Math.min(own.age, until) : own.age;
  return { ...standingOf(viewsUntil(own.curve, age), usualAt(curves, age)), age };
}
