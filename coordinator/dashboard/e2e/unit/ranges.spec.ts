// Time ranges and series, without a browser.

import { expect, test } from "@playwright/test";
import type { Answer } from "../../src/live";
import { paceOf, seriesOf } from "../../src/answers/series";
import {
  fixedRange,
  isRange,
  neighbourOf,
  rangeOf,
  spanName,
  stepsOf,
  todayOf,
  withVersus,
} from "../../src/state/ranges";
import { momentOf, setSiteZone, stepsUntil } from "../../src/state/zone";

/** A Thursday afternoon in New York, five hours behind UTC. */
const NOW = Date.UTC(2026, 11, 24, 20, 32) / 1_000;
const at = (day: number, hour = 0) => new Date(Date.UTC(2026, 11, day, hour + 5)).toISOString();
const seconds = (time: string) => Date.parse(time) / 1_000;
const range = (name: string) => rangeOf(name, todayOf(NOW));
const withoutOldHours = (name: string) => rangeOf(name, { ...todayOf(NOW), hasOldHours: false });

test.beforeEach(() => setSiteZone("America/New_York"));

test("last week and last month are those of the site's calendar", () => {
  expect(range("last-week")).toMatchObject({ from: at(14), to: at(21), versus: "week" });
  // Clocks were set back on 1 November.
  expect(range("last-month")).toMatchObject({ from: "2026-11-01T04:00:00.000Z", to: at(1), granularity: "1d" });
  expect(neighbourOf(range("last-month"), "before", todayOf(NOW))).toBe("2026-10-01..2026-10-31");
  expect(fixedRange("last-month", todayOf(Date.UTC(2027, 0, 1, 5) / 1_000))).toBe("2026-12-01..2026-12-31");
  setSiteZone("America/New_York", "sunday");
  expect(range("last-week")).toMatchObject({ from: at(13), to: at(20) });
});

test("days begin at midnight of the site", () => {
  expect(range("today")).toMatchObject({
    from: at(24),
    to: "now",
    granularity: "1h",
    compared: { from: at(24), to: "-5m" },
  });
  expect(range("yesterday")).toMatchObject({
    from: at(23),
    to: at(24),
    granularity: "1h",
    compared: { from: at(23), to: at(24) },
  });
  expect(range("week")).toMatchObject({ from: at(21), to: "now", granularity: "1h" });
  expect(range("month")).toMatchObject({ from: at(1), to: "now", granularity: "1d", versus: "month" });
  setSiteZone("America/New_York", "sunday");
  expect(range("week")).toMatchObject({ from: at(20) });
  setSiteZone("Asia/Tokyo");
  expect(range("today").from).toBe("2026-12-24T15:00:00.000Z");
});

test("days with a change of the clocks have other lengths", () => {
  const days = stepsUntil(momentOf("2026-11-02"), 3, 86_400);
  expect(days.map((day) => new Date(day * 1_000).toISOString())).toEqual([
    "2026-10-31T04:00:00.000Z",
    "2026-11-01T04:00:00.000Z",
    "2026-11-02T05:00:00.000Z",
  ]);
  // In Beirut, the clocks skip the first hour of this day.
  setSiteZone("Asia/Beirut");
  expect(momentOf("2026-03-29")).toBe(seconds("2026-03-28T22:00:00Z"));
});

test("periods without five-minute rows are compared in whole days", () => {
  for (const name of ["week", "7d", "month", "30d", "1y", "2y"]) {
    const { compared, comparesSteps } = withoutOldHours(name);
    expect(comparesSteps, name).toBe(false);
    expect(compared?.from, name).toMatch(/T0[45]:00:00/);
    expect(compared?.to, name).toBe(at(24));
  }
  expect(range("30d")).toMatchObject({ granularity: "1d", versus: "30d" });
});

test("any two dates are a range", () => {
  expect(range("2026-12-22..2026-12-23")).toMatchObject({ from: at(22), to: at(24), granularity: "1h" });
  expect(range("2026-12-22..2026-12-23").label).toMatch(/^22\s?–\s?23 Dec$/);
  expect(range("2026-12-23T18:00..2026-12-23T20:00")).toMatchObject({
    from: at(23, 18),
    to: at(23, 20),
    granularity: "5m",
  });
  expect(range("2026-12-01T18:00..2026-12-03")).toMatchObject({
    from: at(1, 18),
    granularity: "1h",
    comparesSteps: true,
  });
  expect(withoutOldHours("2026-12-01T18:00..2026-12-03")).toMatchObject({ from: at(1), to: at(4), granularity: "1d" });
  expect(range("2026-12-22..2026-12-24").to).toBe("now");
  expect(range("2026-12-24T15:00..2026-12-24T16:00")).toMatchObject({ to: "now", granularity: "5m" });
  expect(isRange("2026-12-24..2026-12-24")).toBe(true);
  for (const wrong of ["2026-12-24..2026-12-23", "2026-12-24", "now", "", "2026-99-99..2026-99-99"])
    expect(isRange(wrong), wrong).toBe(false);
});

test("a range that has ended has all its steps, and none that is running", () => {
  const yesterday = range("yesterday");
  expect(stepsOf(yesterday, NOW, 3_600)).toEqual({ first: seconds(at(23)), last: seconds(at(23, 23)) });
  const answer = { columns: ["time", "views"], rows: [[at(23, 5), 7]], facts: undefined };
  const series = seriesOf(answer, { column: "views", range: yesterday, step: 3_600, absent: 0, nowSeconds: NOW });
  expect(series.now).toHaveLength(24);
  expect(series.now[5]).toBe(7);
  expect(series).toMatchObject({ running: 24, pace: null });
});

test("a step with several currencies has no revenue, and a step without events has 0", () => {
  const answer = { columns: ["time", "revenue_cents"], rows: [[at(23, 1), null]], facts: undefined };
  const steps = { range: range("yesterday"), step: 3_600, nowSeconds: NOW };
  expect(seriesOf(answer, { ...steps, column: "revenue_cents", absent: 0 }).now.slice(0, 3)).toEqual([0, null, 0]);
});

test("a range until now has no empty step at its start when a step begins", () => {
  const next = Math.floor(NOW / 300) * 300 + 300;
  const time = (step: number) => new Date(step * 1_000).toISOString();
  const rows = Array.from({ length: 13 }, (_, at) => [time(next - at * 300), 5]);
  const answer = { columns: ["time", "views"], rows, facts: { runningFrom: time(next) } } as unknown as Answer;
  const series = seriesOf(answer, { column: "views", range: range("1h"), step: 300, absent: 0, nowSeconds: NOW });
  expect(series.now).toEqual(Array(13).fill(5));
});

test("steady traffic has a steady pace at any moment of a step", () => {
  for (const elapsed of [0, 0.1, 0.5, 0.99, 1]) expect(paceOf([60, 60, 60 * elapsed], 2, elapsed)).toBeCloseTo(60);
  expect(paceOf([12], 0, 0.5)).toBeNull();
});

test("a step or a part of a chart is a range of its own", () => {
  const steps = (count: number, step: number) => stepsUntil(momentOf("2026-12-23", "23:55"), count, step);
  const day = steps(288, 300);
  // A click on 14:05, and a drag from there to 14:20.
  expect(spanName(day, 169, 169, 300)).toBe("2026-12-23T14:00..2026-12-23T15:00");
  expect(spanName(day, 169, 172, 300)).toBe("2026-12-23T14:05..2026-12-23T14:25");
  expect(spanName(day, 287, 287, 300)).toBe("2026-12-23T23:00..2026-12-24T00:00");
  expect(spanName(day.slice(168, 180), 1, 1, 300)).toBe("2026-12-23T14:05..2026-12-23T14:10");
  expect(spanName(steps(30, 86_400), 28, 29, 86_400)).toBe("2026-12-22..2026-12-23");
  for (const name of ["2026-12-23T23:00..2026-12-24T00:00", "2026-12-22..2026-12-23"])
    expect(isRange(name), name).toBe(true);
});

test("each range leads to the periods before and after it", () => {
  const today = todayOf(NOW);
  const before = (name: string) => neighbourOf(range(name), "before", today);
  const after = (name: string) => neighbourOf(range(name), "after", today);
  expect([before("today"), after("today")]).toEqual(["yesterday", undefined]);
  expect([before("yesterday"), after("yesterday")]).toEqual(["2026-12-22..2026-12-22", "today"]);
  expect([before("week"), after("2026-12-14..2026-12-20")]).toEqual([
    "2026-12-14..2026-12-20",
    "2026-12-21..2026-12-27",
  ]);
  expect([before("month"), after("month")]).toEqual(["2026-11-01..2026-11-30", undefined]);
  expect([before("2026-03-01..2026-03-31"), after("2026-01-01..2026-01-31")]).toEqual([
    "2026-02-01..2026-02-28",
    "2026-02-01..2026-02-28",
  ]);
  expect(before("1h")).toBe("2026-12-24T13:30..2026-12-24T14:30");
  expect(before("2026-12-23T14:00..2026-12-23T15:00")).toBe("2026-12-23T13:00..2026-12-23T14:00");
  expect(before("2026-12-24T15:00..2026-12-24T16:00")).toBe("2026-12-24T14:00..2026-12-24T15:00");
  expect(after("2026-12-23T23:00..2026-12-24T00:00")).toBe("2026-12-24T00:00..2026-12-24T01:00");
  expect(after("2026-12-22..2026-12-24")).toBeUndefined();
});

test("each range has a name with fixed times", () => {
  const fixed = (name: string) => fixedRange(name, todayOf(NOW));
  expect(fixed("1h")).toBe("2026-12-24T14:30..2026-12-24T15:35");
  expect(fixed("today")).toBe("2026-12-24T00:00..2026-12-24T15:35");
  expect(fixed("yesterday")).toBe("2026-12-23..2026-12-23");
  expect(fixed("30d")).toBe("2026-11-25..2026-12-24");
  expect(fixed("2026-12-23T18:00..2026-12-23T20:00")).toBe("2026-12-23T18:00..2026-12-23T20:00");
  // An old link that ends at midnight does not gain a day.
  expect(withoutOldHours("2026-12-01T23:00..2026-12-02T00:00")).toMatchObject({ from: at(1), to: at(2) });
});

test("no range is compared with a part of itself", () => {
  for (const [name, versus] of [
    ["2026-10-26..2026-11-01", "week"],
    ["2026-10-01..2026-10-08", "month"],
    ["2026-10-01..2026-10-28", "month"],
    ["2026-10-01..2026-10-29", "29d"],
    ["2026-10-01..2026-10-31", "31d"],
    ["2026-10-01..2026-11-01", "year"],
    ["1y", "year"],
    ["2025-01-01..2025-12-31", "365d"],
    ["2y", "730d"],
  ] as const)
    expect(range(name).versus, name).toBe(versus);
  const beside = (name: string, versus: string) => withVersus(range(name), versus, todayOf(NOW)).beside?.name;
  expect(beside("30d", "month")).toBeUndefined();
  expect(beside("2026-10-08..2026-10-14", "2026-10-02")).toBeUndefined();
  expect(beside("2026-10-08..2026-10-14", "2026-10-01")).toBe("2026-10-01..2026-10-07");
});
