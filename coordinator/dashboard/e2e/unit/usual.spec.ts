// Arithmetic and samples of the comparisons with the usual, without a browser. All expected numbers are computed by
// hand.

import { expect, test } from "@playwright/test";
import { rowsOf, sorted } from "../../src/views/authors/rows";
import type { Answer, Cell, Query } from "../../src/live";
import { publicationOf } from "../../src/text/names";
import { type Ask, withRetries } from "../../src/queries/asking";
import { curveOf, middleHalf, positionsOf, standingOf, usualAt, viewsUntil } from "../../src/queries/usual/curves";
import { loadDay, loadEarlierDays, standingOfDay } from "../../src/queries/usual/day";
import { horizonOf, sampleOf } from "../../src/queries/usual/story";
import { StoryArchive } from "../../src/queries/usual/story-archive";
import { countedWeeks } from "../../src/queries/usual/weeks";

const MINUTE = 60;
const HOUR = 3_600;
const DAY = 86_400;
const NOW = Date.parse("2026-12-26T12:00:00Z") / 1_000;

function answer(columns: string[], rows: Cell[][], facts: object = {}): Answer {
  return {
    columns,
    rows,
    facts: { complete: true, shardsAsked: 16, shardsAnswered: 16, missing: [], ...facts },
  } as unknown as Answer;
}
const NO_HOURS = {
  complete: false,
  missing: [{ node: "", shards: 0, share: 0, reason: "ask with granularity 1d, for whole days" }],
};
const NODE_FAILED = { complete: false, missing: [{ node: "n1", shards: 4, share: 0.25, reason: "did not answer" }] };

test("views are spread over the part of a step that lies between publication and now", () => {
  // Published at 10:02, and now is 10:11: the steps cover 3, 5 and 1 minutes. The one of 9:55 is a preview.
  const curve = curveOf(
    [
      [-7 * MINUTE, 99],
      [-2 * MINUTE, 30],
      [3 * MINUTE, 50],
      [8 * MINUTE, 7],
    ],
    5 * MINUTE,
    9 * MINUTE,
  );
  expect([0, 1, 3, 4, 8, 9, 60].map((minutes) => viewsUntil(curve, minutes * MINUTE))).toEqual([
    0, 10, 30, 40, 80, 87, 87,
  ]);
});

test("the middle half lies between the quartiles, which one outlier does not move", () => {
  expect(middleHalf([50, 10, 40, 20, 30])).toEqual({ low: 20, median: 30, high: 40 });
  expect(middleHalf([9_000, 10, 40, 20, 30])).toEqual({ low: 20, median: 30, high: 40 });
  expect(middleHalf([8, 7, 6, 5, 4, 3, 2, 1])).toEqual({ low: 2.75, median: 4.5, high: 6.25 });
  // A story without views so far counts with 0.
  expect(usualAt([[], curveOf([[0, 10]], HOUR, DAY), curveOf([[0, 30]], HOUR, DAY)], HOUR / 2)).toEqual({
    low: 2.5,
    median: 5,
    high: 10,
  });
});

test("the verdict follows from the numbers as they are shown", () => {
  const usual = { low: 20.4, median: 30, high: 39.6 };
  expect([19, 20, 40, 41].map((views) => standingOf(views, usual).verdict)).toEqual([
    "below",
    "usual",
    "usual",
    "above",
  ]);
  expect([9, 10].map((views) => standingOf(views, { low: 1, median: 2, high: 3 }).verdict)).toEqual([
    "unclear",
    "above",
  ]);
  expect(positionsOf(1_000, 300, 420)).toEqual([0, 300, 420, 600, 900, 1_000]);
});

test("only RFC 3339 is a time of publication", () => {
  expect(publicationOf("2026-12-26T13:00:00+01:00")).toBe(NOW);
  expect(["2026-12-26 12:00:00", "2026-12-26"].map(publicationOf)).toEqual([NOW, NOW - 12 * 3_600]);
  for (const value of ["", "(other)", "1", "Story 12", "2026-13-40T00:00:00Z"])
    expect(publicationOf(value), value).toBeUndefined();
});

test("a query that a node did not answer is sent up to three times", async () => {
  const attempts = async (...replies: object[]) => {
    let sent = 0;
    await withRetries(async () => answer([], [], replies[sent++] ?? NODE_FAILED))({});
    return sent;
  };
  expect([await attempts({}), await attempts(NO_HOURS), await attempts(NODE_FAILED, {}), await attempts()]).toEqual([
    1, 1, 2, 3,
  ]);
});

test.describe("the sample of stories", () => {
  const story = { url: "/own", published: NOW - HOUR, section: "sport" };
  /** Returns stories that are `hours` old, and a minute more each. */
  const stories = (count: number, section: string, hours: number) =>
    Array.from({ length: count }, (_, n) => ({
      url: `/${section}/${hours}/${n}`,
      published: NOW - hours * HOUR - n * MINUTE,
      section,
    }));
  const summary = ({ stories, section, until }: ReturnType<typeof sampleOf>) => [
    stories.length,
    section,
    until / MINUTE,
  ];

  test("is of the section if that has ten other stories", () => {
    expect(summary(sampleOf([story, ...stories(10, "sport", 5), ...stories(5, "news", 5)], story, 0, NOW))).toEqual([
      10,
      "sport",
      180,
    ]);
    expect(summary(sampleOf([story, ...stories(9, "sport", 5), ...stories(5, "news", 5)], story, 0, NOW))).toEqual([
      14,
      "",
      180,
    ]);
  });

  test("has only stories that were counted from their start to the end of the chart", () => {
    const candidates = [...stories(4, "sport", 30), ...stories(10, "sport", 5), ...stories(3, "sport", 2)];
    expect(summary(sampleOf(candidates, story, NOW - DAY, NOW))).toEqual([10, "sport", 180]);
    // On a young site the chart ends ten minutes after the age of the story.
    expect(summary(sampleOf([...stories(10, "sport", 2), ...stories(3, "sport", 0.5)], story, 0, NOW))).toEqual([
      10,
      "sport",
      70,
    ]);
    expect([1, 3, 9, 19, 20, 500].map((hours) => horizonOf(hours * HOUR) / HOUR)).toEqual([3, 6, 12, 24, 48, 48]);
  });

  test("takes 60 stories evenly over time, in whatever order they are listed", () => {
    const candidates = stories(180, "sport", 5);
    const sample = sampleOf(candidates, story, 0, NOW).stories;
    expect(sample.map(({ url }) => url)).toEqual(Array.from({ length: 60 }, (_, n) => `/sport/5/${178 - 3 * n}`));
    expect(sampleOf(candidates.toReversed(), story, 0, NOW).stories).toEqual(sample);
  });

  const subject = { site: "example.com", count: "views", hasSections: false, filters: [] };
  const loadUsual = async (ask: Ask) => (await new StoryArchive(subject).usual(ask, [story], NOW))[0];
  const counting = (since: string) => answer(["time", "views"], [[since, 1]]);

  test("is never taken from the most viewed stories of a list that was cut", async () => {
    const ask = async ({ groupBy, filters }: Query) => {
      if (!groupBy) return counting("2026-12-26T00:00:00Z");
      const isPart = filters?.some(({ part }) => part);
      return answer(["url", "published_at", "views"], [[isPart ? "/any" : "/hit", "2026-12-26T01:00:00Z", 5]], {
        truncated: !isPart,
      });
    };
    expect(await loadUsual(ask)).toMatchObject({ stories: [{ url: "/any" }], curves: [] });
  });

  test("is loaded once for a list of stories, and again after half an hour", async () => {
    const others = stories(101, "sport", 5);
    let queries = 0;
    const ask = async ({ groupBy, granularity, filters }: Query) => {
      queries++;
      if (!groupBy) return counting("2026-12-26T00:00:00Z");
      if (!granularity)
        return answer(
          ["url", "published_at", "views"],
          others.map(({ url, published }) => [url, new Date(published * 1_000).toISOString(), 20]),
        );
      return answer(
        ["time", "url", "views"],
        (filters?.[0]?.in ?? []).map((url) => ["2026-12-26T08:00:00Z", url, 20]),
      );
    };
    const archive = new StoryArchive(subject);
    const counts = [];
    for (const later of [0, 60, 61, 30 * MINUTE]) {
      queries = 0;
      const standings = await archive.standings(ask, others, NOW + later);
      expect([standings.size, standings.get("/sport/5/0")?.verdict]).toEqual([101, "usual"]);
      counts.push(queries);
    }
    const [, cached, renewed = 0, reloaded] = counts;
    expect(cached).toBe(0);
    expect(renewed).toBeGreaterThan(0);
    expect(reloaded).toBeGreaterThan(renewed);
  });

  test("is not taken for a story that is older than the counting, or from incomplete data", async () => {
    expect(await loadUsual(async () => counting("2026-12-26T11:30:00Z"))).toMatchObject({
      isCounted: false,
      curves: [],
    });
    await expect(loadUsual(async () => answer([], [], NODE_FAILED))).rejects.toThrow(
      "About 25% of the data is missing",
    );
  });
});

test.describe("the usual day", () => {
  const subject = { site: "example.com", count: "views", filters: [], date: "2026-12-26" };

  test("has up to eight weekdays, without days that were not counted and without the first day of the site", () => {
    const everyDay = Array.from({ length: 80 }, (_, n) => new Date((NOW - n * DAY) * 1_000).toISOString().slice(0, 10));
    expect(countedWeeks("2026-12-26", "2026-12-26", everyDay)).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
    const someDays = ["2026-11-28", "2026-12-04", "2026-12-05", "2026-12-19"];
    expect([
      countedWeeks("2026-12-26", "2026-12-26", someDays),
      countedWeeks("2026-12-25", "2026-12-26", someDays),
    ]).toEqual([[1, 3], [3]]);
  });

  test("is compared until the time of day while today runs, and by totals once it has ended", () => {
    const day = (morning: number, evening: number) => ({
      total: morning + evening,
      curve: curveOf(
        [
          [9 * HOUR, morning],
          [20 * HOUR, evening],
        ],
        HOUR,
        DAY,
      ),
    });
    const earlier = [day(100, 1_000), day(200, 1_000), day(300, 1_000), { total: 2_000, curve: undefined }];
    expect(standingOfDay(day(130, 0), 9.5 * HOUR, earlier)).toEqual({
      views: 130,
      low: 75,
      median: 100,
      high: 125,
      verdict: "above",
      days: 3,
    });
    expect(standingOfDay(day(130, 1_000), DAY, earlier)).toEqual({
      views: 1_130,
      low: 1_175,
      median: 1_250,
      high: 1_475,
      verdict: "below",
      days: 4,
    });
    expect(standingOfDay(day(130, 0), 9.5 * HOUR, earlier.slice(1))).toBeUndefined();
    expect(standingOfDay(day(130, 0), DAY, earlier.slice(2))).toBeUndefined();
  });

  test("follows the clocks of the site when they change", async () => {
    const rows = [
      ["2026-10-25T02:00:00+02:00", 1],
      ["2026-10-25T02:00:00+01:00", 2],
      ["2026-10-25T10:00:00+01:00", 40],
      ["2026-10-25T23:55:00+01:00", 8],
    ];
    const { total, curve = [] } = await loadDay(async () => answer(["time", "views"], rows), {
      ...subject,
      date: "2026-10-25",
    });
    expect([
      total,
      viewsUntil(curve, 10 * HOUR),
      viewsUntil(curve, 10 * HOUR + 5 * MINUTE),
      viewsUntil(curve, DAY),
    ]).toEqual([51, 3, 43, 51]);
  });

  test("takes the total of a day without hours, but nothing while a node is missing", async () => {
    const ask =
      (facts: object) =>
      async ({ granularity, to = "" }: Query) => {
        const date = new Date(Date.parse(to) - DAY * 1_000).toISOString();
        return granularity === "5m"
          ? answer(["time", "views"], [], facts)
          : answer(["time", "views"], date > "2026-12-05" ? [[date, 70]] : []);
      };
    expect(await loadEarlierDays(ask(NO_HOURS), subject)).toEqual([
      { total: 70, curve: undefined },
      { total: 70, curve: undefined },
    ]);
    await expect(loadEarlierDays(ask(NODE_FAILED), subject)).rejects.toThrow("25%");
  });
});

test("an author's stories count once each, and rows without a number sort last", () => {
  const totals = answer(
    ["author", "views", "engaged_ms"],
    [
      ["", 99, 5],
      ["Bo", 30, 60_000],
      ["Al", 10, 0],
      ["Cy", 5, 20_000],
      ["Di", 0, 7],
    ],
  );
  const pages = answer(
    ["author", "url", "published_at", "views"],
    [
      ["Bo", "/a", "2026-12-26T08:00:00Z", 10],
      ["Bo", "/a", "2026-12-26T09:00:00Z", 5],
      ["Bo", "/old", "2020-01-01T00:00:00Z", 10],
      ["Bo", "/about-bo", "", 5],
    ],
  );
  const ended = answer(
    ["author", "views", "versus.views"],
    [
      ["Bo", 30, 20],
      ["Al", 10, 0],
    ],
  );
  const rows = rowsOf({ totals, pages, ended }, "author", "views", NOW - DAY, NOW);
  expect(rows[0]).toMatchObject({
    author: "Bo",
    stories: 2,
    new_stories: 1,
    time_per_view_ms: 2_000,
    change_rate: 0.5,
  });
  const partial = answer(ended.columns, ended.rows, NODE_FAILED);
  expect(rowsOf({ totals, pages, ended: partial }, "author", "views", NOW - DAY, NOW)[0]).toMatchObject({
    change_rate: null,
  });
  const names = (column: string, direction: "ascending" | "descending") =>
    sorted(rows, { column, direction }, "author")
      .map((row) => row["author"])
      .join();
  expect([
    names("time_per_view_ms", "descending"),
    names("time_per_view_ms", "ascending"),
    names("author", "ascending"),
  ]).toEqual(["Cy,Bo,Al", "Bo,Cy,Al", "Al,Bo,Cy"]);
});

test("authors have no numbers of stories while those are pending", () => {
  const totals = { columns: ["author", "views"], rows: [["Ann", 221]], facts: undefined };
  expect(rowsOf({ totals }, "author", "views", 0, 1)).toMatchObject([
    { author: "Ann", views: 221, stories: null, new_stories: null },
  ]);
});
