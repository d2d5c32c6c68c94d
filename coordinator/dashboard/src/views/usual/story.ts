// Views of a story by its age, and those of the stories that it is compared with.
//
// Owns: the sample of stories, and its queries. Does not own: the arithmetic (curves.ts), the words (story-panel.tsx).
//
// Invariants:
// * The views of a story have no influence on its place in the sample.
// * Each story of the sample was counted from its publication until the end of the comparison, so all ages have the same stories.

import { type Entry, number, seconds, text } from "../../answers/answer";
import { OTHER, publicationOf } from "../../text/names";
import { STEP_SECONDS, isoTime } from "../../state/ranges";
import type { Story } from "../url/byline";
import { type Ask, completeRows } from "./asking";
import { type Curve, curveOf } from "./curves";

const { "5m": BUCKET, "1h": HOUR, "1d": DAY } = STEP_SECONDS;

export const MAX_AGE = 2 * DAY;
export const MIN_STORIES = 10;
const MAX_STORIES = 60;
/** Days of publication. With the day before them, they lie within the eight days for which every store has hours. */
const DAYS = 7;
const HORIZONS = [3 * HOUR, 6 * HOUR, 12 * HOUR, DAY];
/** Age beyond the current one that a sample covers at least, so that it lasts until the next one is loaded. */
const RESERVE = 2 * BUCKET;
const MAX_ROWS = 10_000;
/** Parts of all URLs by their hash. A site with more stories than a query returns is sampled from a part, not from its most viewed ones. */
const PARTS = [undefined, "0/64"];

export interface Subject {
  site: string;
  /** Measure of views. */
  count: string;
  hasSections: boolean;
  story: Story;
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

/** Chooses the stories to compare with: those of the section if there are enough, and for the whole chart if enough are that old. */
export function sampleOf(candidates: readonly Story[], story: Story, countedFrom: number, now: number): Sample {
  const age = now - story.published;
  const others = candidates.filter(({ url, published }) => url !== story.url && published >= countedFrom);
  const ordered = others.toSorted((a, b) => a.published - b.published || (a.url < b.url ? -1 : 1));
  let sample: Sample = { stories: [], section: "", until: 0 };
  for (const section of new Set([story.section, ""])) {
    for (const until of [horizonOf(age), Math.min(MAX_AGE, age + RESERVE)]) {
      const stories = ordered.filter((other) => other.published + until <= now && (section === "" || other.section === section));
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

/** Returns the views of the story until now, or until `MAX_AGE`. */
export async function loadStory(ask: Ask, subject: Subject, now: number): Promise<{ curve: Curve; age: number }> {
  const age = Math.min(MAX_AGE, now - subject.story.published);
  const [curve = []] = await loadCurves(ask, subject, [subject.story], age, "5m", now);
  return { curve, age };
}

/** Loads the stories of the last days, or of the days around an older story. The queries run one at a time, so that they leave room for others. */
export async function loadUsualStories(ask: Ask, subject: Subject, now: number): Promise<UsualStories> {
  const { story } = subject;
  const lastDay = dayOf(now) - dayOf(story.published) < DAYS * DAY ? dayOf(now) : dayOf(story.published) + 3 * DAY;
  const days = Array.from({ length: DAYS }, (_, n) => lastDay - n * DAY);
  const countedFrom = await loadStartOfCounting(ask, subject, lastDay - DAYS * DAY, lastDay + DAY);
  const isCounted = story.published >= countedFrom;
  const countedDays = days.filter((day) => day + DAY > countedFrom);
  const sample = sampleOf(isCounted ? await loadCandidates(ask, subject, countedDays) : [], story, countedFrom, now);
  const curves: Curve[] = [];
  for (const day of sample.stories.length < MIN_STORIES ? [] : days) {
    const stories = sample.stories.filter(({ published }) => dayOf(published) === day);
    if (stories.length > 0) curves.push(...(await loadCurves(ask, subject, stories, sample.until, sample.until > 12 * HOUR ? "1h" : "5m", now)));
  }
  return { ...sample, curves, isCounted };
}

/** Returns the start of the day in UTC, with which the values of `published_at` begin. */
function dayOf(time: number): number {
  return Math.floor(time / DAY) * DAY;
}

/** Returns the end of the first bucket with views of any story. Of earlier stories, only those that still have readers would be known. */
async function loadStartOfCounting(ask: Ask, { site, count }: Subject, from: number, to: number): Promise<number> {
  const filters = [{ dimension: "published_at", notIn: [""] }];
  const rows = completeRows(await ask({ site, from: isoTime(from), to: isoTime(to), granularity: "5m", measures: [count], filters }));
  const first = rows.find((row) => number(row[count]));
  return first ? seconds(first["time"]) + BUCKET : Number.POSITIVE_INFINITY;
}

async function loadCandidates(ask: Ask, { site, count, hasSections }: Subject, days: number[]): Promise<Story[]> {
  const groupBy = ["url", "published_at", ...(hasSections ? ["section"] : [])];
  for (const part of PARTS) {
    const rows: Entry[] = [];
    let isTruncated = false;
    for (const day of days) {
      const filters = [{ dimension: "published_at", prefix: isoTime(day).slice(0, 10) }, ...(part ? [{ dimension: "url", part }] : [])];
      const answer = await ask({ site, from: isoTime(day), to: isoTime(day + DAY + MAX_AGE), measures: [count], groupBy, filters, limit: MAX_ROWS });
      rows.push(...completeRows(answer));
      isTruncated = answer.facts?.truncated === true;
      if (isTruncated) break;
    }
    if (!isTruncated) return storiesOf(rows, count);
  }
  throw new Error("The site has too many stories for a fair sample");
}

/** Returns each URL once, with the publication and the section under which it had the most views. */
function storiesOf(rows: Entry[], count: string): Story[] {
  const stories = new Map<string, Story>();
  for (const row of rows.toSorted((a, b) => (number(b[count]) ?? 0) - (number(a[count]) ?? 0))) {
    const url = text(row, "url");
    const published = publicationOf(text(row, "published_at"));
    if (published !== undefined && url !== OTHER && number(row[count]) && !stories.has(url)) stories.set(url, { url, published, section: text(row, "section") });
  }
  return [...stories.values()];
}

async function loadCurves(ask: Ask, { site, count }: Subject, stories: Story[], until: number, granularity: "5m" | "1h", now: number): Promise<Curve[]> {
  const times = stories.map(({ published }) => published);
  const range = { from: isoTime(Math.min(...times)), to: isoTime(Math.max(...times) + until) };
  const filters = [{ dimension: "url", in: stories.map(({ url }) => url) }];
  const rows = completeRows(await ask({ site, ...range, granularity, measures: [count], groupBy: ["url"], filters }));
  return stories.map(({ url, published }) => {
    // A single story may have been asked for under another spelling of its URL.
    const own = rows.filter((row) => stories.length === 1 || row["url"] === url);
    return curveOf(own.map((row) => [seconds(row["time"]) - published, number(row[count]) ?? 0]), STEP_SECONDS[granularity], now - published);
  });
}
