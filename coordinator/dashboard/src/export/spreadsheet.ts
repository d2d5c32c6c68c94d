// Rows of answers as people read them: with headlines, the words of the screen, and units that need no conversion.

import { own } from "../data/own";
import type { Scope } from "../queries";
import { TITLE } from "../queries/pages";
import { STORY_AGE, isAdHoc, mainMeasure } from "../state/schema";
import { inputOf, zoneTitle } from "../state/zone";
import { type Entry, number, text } from "../answers/answer";
import { measureTitle } from "../text/measures";
import { dimensionTitle, publicationOf, valueName } from "../text/names";

export interface SheetOptions {
  /** Columns to keep. The default is all. */
  columns?: readonly string[] | undefined;
  /** Headings of columns that do not cover the range of the view. */
  headings?: Record<string, string> | undefined;
}

type SheetScope = Pick<Scope, "schema" | "range" | "audience">;
type Column = [heading: string, cell: (row: Entry) => string | number | null];

const PUBLISHED = "url.published_at";
/** Headings of a page's metadata, which follows its numbers. */
const METADATA = {
  [PUBLISHED]: "Published",
  "url.author": "Authors",
  "url.section": "Section",
  "url.tag": "Tags",
  "url.story_length": "Words",
};
const COMPARISONS: Record<string, string> = { usual: "usual", low: "usual from", high: "usual to" };
/** Formulas of spreadsheets refer to headings, so files keep these when a screen changes its words. */
export const FIXED_TITLES = { engaged_ms: "Time spent", time_per_view_ms: "Time per view" };

/** Returns the rows with headings as their keys. */
export function sheetOf(rows: Entry[], scope: SheetScope, { columns: kept, headings }: SheetOptions = {}): Entry[] {
  const names = Object.keys(rows[0] ?? {}).filter((name) => !name.startsWith("url.") && (kept?.includes(name) ?? true));
  const columns = names.map((name): Column => {
    const [heading, cell] = columnOf(name, names, scope);
    return [own(headings, name) ?? heading, cell];
  });
  if (rows.some((row) => row[TITLE])) columns.unshift(["Headline", (row) => text(row, TITLE)]);
  for (const [name, heading] of Object.entries(METADATA)) {
    if (rows.some((row) => row[name])) columns.push([heading, (row) => metadataCell(name, text(row, name))]);
  }
  return rows.map((row) => Object.fromEntries(columns.map(([heading, cell]) => [heading, cell(row)])));
}

/** Spreadsheets read a time as a date only without its offset. */
function metadataCell(name: string, value: string): string {
  const published = name === PUBLISHED && value.includes(":") ? publicationOf(value) : undefined;
  return published === undefined ? value : inputOf(published).replace("T", " ");
}

function columnOf(name: string, names: string[], scope: SheetScope): Column {
  const { schema, range, audience } = scope;
  if (name === "time") {
    // Answers have times in the zone of the site. Spreadsheets read them as dates only without the offset.
    if (range.granularity === "1d") return ["Day", (row) => text(row, name).slice(0, 10)];
    return [`Time (${zoneTitle()})`, (row) => text(row, name).slice(0, 16).replace("T", " ")];
  }
  if (["url", "site", STORY_AGE].includes(name) || isAdHoc(name) || schema.dimensions.includes(name)) {
    return [
      audience === "bots" && name === "browser" ? "Bot" : dimensionTitle(name),
      (row) => valueName(name, text(row, name)),
    ];
  }
  const count = mainMeasure(schema);
  const isOfPages = names.includes("url");
  if (isOfPages && name === "engaged_ms" && names.includes(count)) {
    const perView = (row: Entry) =>
      row[name] && row[count] ? rounded(Number(row[name]) / Number(row[count]) / 60_000, 2) : null;
    return [`Time per ${count === "views" ? "view" : measureTitle(count).toLowerCase()} (minutes)`, perView];
  }
  const [, prefix, measure = name] = /^(versus|usual|low|high)\.(.+)/.exec(name) ?? [];
  const title =
    audience === "bots" && measure === "requests"
      ? "Requests"
      : isOfPages && measure === "load_ms.p95"
        ? "Slow loads"
        : (own(FIXED_TITLES, measure) ?? measureTitle(measure));
  const { suffix, factor, digits } = unitOf(measure);
  const cell = (row: Entry) => {
    if (typeof row[name] === "string") return row[name];
    const value = number(row[name]);
    return value === null ? null : rounded(value * factor, digits);
  };
  return [`${title}${prefix ? `, ${own(COMPARISONS, prefix) ?? range.versusLabel}` : ""}${suffix}`, cell];
}

function unitOf(measure: string): { suffix: string; factor: number; digits: number } {
  if (/_ms\./.test(measure)) return { suffix: " (seconds)", factor: 1 / 1_000, digits: 3 };
  if (measure.endsWith("_ms")) return { suffix: " (minutes)", factor: 1 / 60_000, digits: 2 };
  if (measure.endsWith("_rate")) return { suffix: " (%)", factor: 100, digits: measure === "conversion_rate" ? 3 : 1 };
  return { suffix: /(^|_)bytes$/.test(measure) ? " (bytes)" : "", factor: 1, digits: 2 };
}

function rounded(value: number, digits: number): number {
  return Number(value.toFixed(digits));
}
