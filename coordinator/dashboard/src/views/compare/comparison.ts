// Comparison of an export with the site's numbers. The coordinator reads the file.

import { own } from "../../data/own";
import { authorization } from "../../live/token";

const DAY_MS = 86_400_000;
const SUBJECTS: Record<string, string> = { from: "The first day", to: "The last day", site: "The site" };

export interface Counts {
  ours: number;
  theirs: number;
  difference: number;
  /** Difference as a percentage of the other product's count. Null if that count is 0. */
  percent: number | null;
}

export interface Cause {
  name: string;
  /** Views that Tidemark has more because of it. */
  views: number;
  /** Null if unknown. */
  counted: number | null;
  text: string;
}

/** Numbers of a day or of a page. */
export interface ComparedRow {
  day?: string;
  url?: string;
  views: Counts;
  bots: number;
  unexplained: number;
}

export interface Comparison {
  product: string;
  firstDay: string | null;
  lastDay: string | null;
  timezone: string;
  complete: boolean;
  views: Counts;
  causes: Cause[];
  unexplained: { views: number; percent: number | null };
  days: ComparedRow[];
  pages: ComparedRow[];
  daysLeftOut: number;
  badLines: number;
  problems: { line: number; reason: string }[];
}

/** Days of an export, which may be empty. `last` is included. */
export interface Days {
  first: string;
  last: string;
}

/** Sends an export, and returns the comparison. Throws an error whose message says what to do. */
export async function compare(site: string, file: File, { first, last }: Days): Promise<Comparison> {
  if (last !== "" && last < first) throw new Error("The last day is before the first day. Choose a later one.");
  const parameters = new URLSearchParams({ site });
  if (first !== "") parameters.set("from", first);
  if (last !== "") parameters.set("to", new Date(Date.parse(last) + DAY_MS).toISOString().slice(0, 10));
  const response = await fetch(`v1/compare?${parameters}`, { method: "POST", headers: authorization(), body: file });
  const reply: unknown = await response.json().catch(() => undefined);
  if (response.ok && reply !== undefined) return reply as Comparison;
  const { field, message } = (reply ?? {}) as { field?: string | null; message?: string };
  if (field === "from" && first === "")
    throw new Error("This file has no days. Give its first and its last day, and compare again.");
  // The server's message continues the name of its field.
  const subject = own(SUBJECTS, field ?? "");
  if (subject && message?.startsWith("is ")) throw new Error(`${subject} ${message}`);
  throw new Error(message ?? `The server responded with ${response.status}. Try again.`);
}
