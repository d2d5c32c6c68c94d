// Loads the views of stories by their age, and caches them: the stories of a list are mostly compared with the same
// others.
//
// Owns: the queries, which run one at a time so that they leave room for others, and the caches.
// Does not own: the sample (story.ts).

import { type Entry, number, seconds, text } from "../../answers/answer";
import type { Query } from "../../live";
import { STEP_SECONDS, isoTime } from "../../state/ranges";
import { OTHER, publicationOf } from "../../text/names";
import type { Story } from "../byline";
import { type Ask, completeRows, storedRows } from "../asking";
import { type Curve, type Standing, curveOf } from "./curves";
import { MAX_AGE, MIN_AGE, MIN_STORIES, type StoryViews, type UsualStories, sampleOf, storyStanding } from "./story";

const { "5m": BUCKET, "1h": HOUR, "1d": DAY } = STEP_SECONDS;

/** Days of publication. With the day before them, they lie within the eight days for which every store has hours. */
const DAYS = 7;
const MAX_ROWS = 10_000;
/**
 * Parts of all URLs by their hash. A site with more stories than a query returns is sampled from a part, not from its
 * most viewed ones.
 */
const PARTS = [undefined, "0/64"];
/** Stories of one query for curves. */
const BATCH = 100;
/**
 * Seconds after which the week's stories and their curves are dropped. This bounds the caches, and brings in late
 * events.
 */
const WEEK_TTL = HOUR / 2;
const STANDING_TTL = 60;

export interface Subject {
  site: string;
  /** Measure of views. */
  count: string;
  hasSections: boolean;
  filters: NonNullable<Query["filters"]>;
}

/** Stories that were published within seven days. */
interface Week {
  lastDay: number;
  loadedAt: number;
  countedFrom: number;
  stories: Story[];
  curves: Record<Detail, Map<string, StoryViews>>;
}

type Detail = "5m" | "1h";

export class StoryArchive {
  #week: Week | undefined;
  #standings = new Map<string, Standing | undefined>();
  #judgedAt = 0;

  constructor(private readonly subject: Subject) {}

  /** Returns the views of stories until now, or until `MAX_AGE`, by URL. */
  own(ask: Ask, stories: Story[], now: number): Promise<Map<string, StoryViews>> {
    return loadCurves(ask, this.subject, stories, MAX_AGE, "5m", now);
  }

  /** Returns for each story those that it is compared with. All must be recent, or of the same day. */
  async usual(ask: Ask, stories: [Story, ...Story[]], now: number): Promise<UsualStories[]> {
    const week = await this.#loadWeek(
      ask,
      isRecent(stories[0], now) ? utcDay(now) : utcDay(stories[0].published) + 3 * DAY,
      now,
    );
    const samples = stories.map((story) => {
      const isCounted = story.published >= week.countedFrom;
      const sample = sampleOf(isCounted ? week.stories : [], story, week.countedFrom, now);
      const detail: Detail = sample.until > 12 * HOUR ? "1h" : "5m";
      return { ...sample, isCounted, detail, compared: sample.stories.length < MIN_STORIES ? [] : sample.stories };
    });
    for (const detail of ["5m", "1h"] as const) {
      const cached = week.curves[detail];
      const alike = samples.filter((sample) => sample.detail === detail);
      const missing = new Set(
        alike.flatMap(({ compared, until }) => compared.filter(({ url }) => (cached.get(url)?.age ?? 0) < until)),
      );
      const until = Math.max(...alike.map(({ until }) => until));
      for (const [url, views] of await loadCurves(ask, this.subject, [...missing], until, detail, now))
        cached.set(url, views);
    }
    return samples.map(({ compared, detail, ...sample }) => ({
      ...sample,
      curves: compared.map(({ url }): Curve => week.curves[detail].get(url)?.curve ?? []),
    }));
  }

  /** Returns the verdicts of the young ones of these stories, by URL. */
  async standings(ask: Ask, stories: Story[], now: number): Promise<Map<string, Standing | undefined>> {
    const isStale = now - this.#judgedAt > STANDING_TTL;
    const standings = new Map(isStale ? [] : this.#standings);
    const [first, ...others] = stories.filter((story) => !standings.has(story.url) && isYoung(story, now));
    if (!first) return this.#standings;
    const usual = await this.usual(ask, [first, ...others], now);
    const own = await this.own(ask, [first, ...others], now);
    for (const [at, { url }] of [first, ...others].entries()) {
      const views = own.get(url);
      standings.set(url, views && usual[at]?.curves.length ? storyStanding(views, usual[at]) : undefined);
    }
    if (isStale) this.#judgedAt = now;
    this.#standings = standings;
    return standings;
  }

  async #loadWeek(ask: Ask, lastDay: number, now: number): Promise<Week> {
    if (this.#week?.lastDay === lastDay && now - this.#week.loadedAt < WEEK_TTL) return this.#week;
    const countedFrom = await loadStartOfCounting(ask, this.subject, lastDay - DAYS * DAY, lastDay + DAY);
    const days = Array.from({ length: DAYS }, (_, n) => lastDay - n * DAY).filter((day) => day + DAY > countedFrom);
    const stories = await loadCandidates(ask, this.subject, days);
    this.#week = { lastDay, loadedAt: now, countedFrom, stories, curves: { "5m": new Map(), "1h": new Map() } };
    return this.#week;
  }
}

/** Returns true if the verdict of a story is about its views until now. */
function isYoung({ published }: Story, now: number): boolean {
  return now - published >= MIN_AGE && now - published <= MAX_AGE;
}

/** Returns true if a story is compared with those of the last days. An older one has the days around it. */
function isRecent({ published }: Story, now: number): boolean {
  return utcDay(now) - utcDay(published) < DAYS * DAY;
}

/** Returns the start of the day in UTC, with which the values of `published_at` begin. */
function utcDay(time: number): number {
  return Math.floor(time / DAY) * DAY;
}

/**
 * Returns the end of the first bucket with views of any story. Of earlier stories, only those that still have readers
 * would be known.
 */
async function loadStartOfCounting(
  ask: Ask,
  { site, count, filters: readers }: Subject,
  from: number,
  to: number,
): Promise<number> {
  const filters = [...readers, { dimension: "published_at", notIn: [""] }];
  // On all but a new site, the first day has it.
  for (let day = from; day < to; day += DAY) {
    const rows = storedRows(
      await ask({ site, from: isoTime(day), to: isoTime(day + DAY), granularity: "5m", measures: [count], filters }),
    );
    const first = rows?.find((row) => number(row[count]));
    if (first) return seconds(first["time"]) + BUCKET;
  }
  return Number.POSITIVE_INFINITY;
}

async function loadCandidates(ask: Ask, { site, count, hasSections }: Subject, days: number[]): Promise<Story[]> {
  const groupBy = ["url", "published_at", ...(hasSections ? ["section"] : [])];
  for (const part of PARTS) {
    const rows: Entry[] = [];
    let isTruncated = false;
    for (const day of days) {
      const filters = [
        { dimension: "published_at", prefix: isoTime(day).slice(0, 10) },
        ...(part ? [{ dimension: "url", part }] : []),
      ];
      const answer = await ask({
        site,
        from: isoTime(day),
        to: isoTime(day + DAY + MAX_AGE),
        measures: [count],
        groupBy,
        filters,
        limit: MAX_ROWS,
      });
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
    if (published !== undefined && url !== OTHER && number(row[count]) && !stories.has(url))
      stories.set(url, { url, published, section: text(row, "section") });
  }
  return [...stories.values()];
}

/**
 * Returns the views of stories until an age, by URL. Each query has the stories of one day, so that it reads few days.
 */
async function loadCurves(
  ask: Ask,
  { site, count, filters }: Subject,
  stories: Story[],
  until: number,
  granularity: Detail,
  now: number,
): Promise<Map<string, StoryViews>> {
  const curves = new Map<string, StoryViews>();
  for (const day of new Set(stories.map(({ published }) => utcDay(published)))) {
    const waiting = stories.filter(({ published }) => utcDay(published) === day);
    while (waiting.length > 0) {
      const batch = waiting.splice(0, BATCH);
      const times = batch.map(({ published }) => published);
      const range = { from: isoTime(Math.min(...times)), to: isoTime(Math.min(now, Math.max(...times) + until)) };
      const urls = { dimension: "url", in: batch.map(({ url }) => url) };
      const rows = completeRows(
        await ask({ site, ...range, granularity, measures: [count], groupBy: ["url"], filters: [...filters, urls] }),
      );
      for (const { url, published } of batch) {
        // A single story may have been asked for under another spelling of its URL.
        const own = rows.filter((row) => batch.length === 1 || row["url"] === url);
        const curve = curveOf(
          own.map((row) => [seconds(row["time"]) - published, number(row[count]) ?? 0]),
          STEP_SECONDS[granularity],
          now - published,
        );
        curves.set(url, { curve, age: Math.min(until, now - published) });
      }
    }
  }
  return curves;
}
