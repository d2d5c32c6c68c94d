// Titles and formats of measures.

import { own } from "../data/own";
import type { Audience } from "../state/address";
import { isOfDistribution } from "../state/schema";
import { bytes, capital, duration, exact, fine, fixedShare, short } from "./format";

export const READING_NOW = "Reading now";
export const READING_HINT = "Visitors of the last five minutes, each on their latest page";
export const DAILY_VISITORS =
  "The visitors of each day are added up: a person who came on three days counts three times";
export const READING_TIME = "Reading time";

const TITLES: Record<string, string> = {
  views: "Views",
  visitors: "Visitors",
  requests: "All requests",
  engaged_ms: "Total reading time",
  load_ms: "Load time",
  shares: "Shares",
  bytes: "Data sent",
  visits: "Visits",
  visit_views: "Views of visits",
  visit_ms: "Time of visits",
  visit_duration_ms: "Time per visit",
  revenue_cents: "Revenue cents, any currency",
  read_depth: "Read depth",
  "count()": "Events",
  link_clicks: "Clicks on links",
};

/** Words for the numbers of a distribution. */
const DISTRIBUTION: Record<string, string> = {
  p50: "median",
  p95: "slowest 5 %",
  p99: "slowest 1 %",
  mean: "average",
  max: "maximum",
};
const UNTIMED: Record<string, string> = { p95: "highest 5 %", p99: "highest 1 %" };

/** Returns the title of a measure: `load_ms.p50` is "Load time, median". */
export function measureTitle(measure: string): string {
  const [name = "", of] = measure.split(".");
  const title = own(TITLES, name) ?? inWords(name.replace(/_ms$/, ""));
  return of === undefined ? title : `${title}, ${distributionTitle(measure)}`;
}

/** Returns the part of the title that names the number of a distribution. */
export function distributionTitle(measure: string): string {
  const of = measure.split(".")[1] ?? "";
  return (isTime(measure) ? undefined : own(UNTIMED, of)) ?? own(DISTRIBUTION, of) ?? of;
}

/** Returns the format of a measure's numbers. */
export function measureFormat(measure: string): (value: number | null | undefined) => string {
  if (isTime(measure)) return duration;
  if (/(^|_)bytes$/.test(measure.split(".")[0] ?? "")) return bytes;
  if (/_rate$/.test(measure)) return (rate) => fixedShare(rate, 0);
  if (measure === "read_depth") return (percent) => fixedShare(percent && Math.min(1, percent / 100), 0);
  return isOfDistribution(measure) || measure.includes("_per_") ? fine : exact;
}

/** Returns the format for the axis of a chart. */
export function axisFormat(measure: string): (value: number) => string {
  const format = measureFormat(measure);
  return format === exact || format === fine ? short : format;
}

function isTime(measure: string): boolean {
  return /_ms$/.test(measure.split(".")[0] ?? "");
}

/** Converts a name of the configuration to a title: `paid_orders` is "Paid orders". */
export function inWords(name: string): string {
  return capital(name.replaceAll(/[_-]+/g, " ").trim());
}

/** Returns true for a measure that is shown as an average per view. */
export function isPerCount(measure: string): boolean {
  return measure === "engaged_ms";
}

/** Divides the total reading time by the count. Returns all other numbers unchanged. */
export function perCount(measure: string, value: number | null, count: number | null): number | null {
  if (!isPerCount(measure)) return value;
  return !value || !count ? null : value / count;
}

/** Returns the title of a measure for the chosen audience. */
export function titleFor(measure: string, audience: Audience): string {
  return audience === "bots" ? "Requests of bots" : measureTitle(measure);
}
