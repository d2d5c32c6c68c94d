// The dashboard's side of the overlay.
//
// Owns: opening it, and answering it with the rights of this window. Does not own: drawing (edge/tracker/overlay.js), the report (report.ts).
//
// The overlay asks every few seconds. A live stream would not do, because it pauses while this tab is in the background.

import SOURCE from "../../../../../edge/tracker/overlay.js?raw";
import { type Answer, type Query, SERVER, client, refusalOf } from "../../live";
import { answerOf } from "../../live/change";
import { ALL_URLS } from "../traffic/queries";
import { entries, text } from "../../answers/answer";
import type { Schema } from "../../state/schema";
import { type Answers, linkQueries } from "./queries";
import { RECENT, risingQueries } from "./recent";
import { type Report, reportOf, spellingsOf } from "./report";

/** The tracker loads the overlay in a window of this name. */
const WINDOW_NAME = "tidemark-overlay";
const MAX_LINKS = 5_000;
const MAX_PLACES = 1_000;
const PLACES_MAX_AGE_MS = 5 * 60_000;
const TIMEOUT_MS = 8_000;

/** Site whose pages get answers. It outlives the view, so that the editor can use the dashboard meanwhile. */
let served: { site: string; schema: Schema } | undefined;
/** Windows with a question in progress. */
const waiting = new WeakSet<MessageEventSource>();
let opened: Window | null = null;
let places: { key: string; at: number; answer: Answer } | undefined;

export function serveOverlay(site: string, schema: Schema): void {
  served = { site, schema };
  addEventListener("message", answerOverlay);
}

export function openOverlay(address: string): void {
  // A page with an opener policy loses the name of its window. A window that shows the page already would only scroll, so it is closed.
  opened?.close();
  opened = open(`${address}#${WINDOW_NAME}`, WINDOW_NAME);
}

/** Returns a link that shows the overlay on the current page, also if its content policy forbids other scripts. */
export function bookmarklet(site: string): string {
  const dashboard = JSON.stringify(`${SERVER}?${new URLSearchParams({ site, view: "links" })}`);
  const start = `window.tidemarkDashboard = { window: open(${dashboard}, "tidemark", "popup,width=480,height=720"), address: ${dashboard} };`;
  return `javascript:${encodeURIComponent(`${start}\n${SOURCE}`)}`;
}

async function answerOverlay({ source, origin, data }: MessageEvent): Promise<void> {
  if (!served || !source || waiting.has(source) || data?.tidemark !== "links" || !Array.isArray(data.links)) return;
  const { site, schema } = served;
  if (!isOriginOf(site, origin)) return;
  waiting.add(source);
  let report: Report;
  try {
    const url = await countedUrl(site, String(data.page));
    report = reportOf(url, data.links.slice(0, MAX_LINKS).map(String), await answersAbout(site, url, schema));
  } catch (error) {
    report = { summary: "No numbers at the moment", notes: [refusalOf(error) ?? "The dashboard cannot reach its server."], labels: {}, missing: [] };
  }
  waiting.delete(source);
  source.postMessage({ tidemark: "report", ...report }, { targetOrigin: origin });
}

function isOriginOf(site: string, origin: string): boolean {
  const host = site.replace(/^www\./, "");
  return [host, `www.${host}`].some((name) => URL.canParse(`https://${name}`) && new URL(`https://${name}`).origin === origin);
}

async function countedUrl(site: string, page: string): Promise<string> {
  const spellings = spellingsOf(page);
  const viewed = await ask({ site, from: "-1h", measures: ["views"], groupBy: ["url"], filters: [{ dimension: "url", in: spellings }] });
  return spellings.find((spelling) => entries(viewed).some((row) => text(row, "url") === spelling)) ?? spellings[0] ?? "/";
}

async function answersAbout(site: string, url: string, schema: Schema): Promise<Answers> {
  const { "links.titles": _, ...links } = linkQueries({ site, url, where: {}, schema, ...RECENT }, ALL_URLS);
  const queries = Object.entries({ ...links, ...risingQueries(site, url, schema) });
  const answers = await Promise.all(queries.map(async ([name, query]) => [name, await ask(query)]));
  return { ...Object.fromEntries(answers), places: await earlierClicks(site, url, schema) };
}

/** Returns the clicks of the last week by place, without the recent ones that they are compared with. */
async function earlierClicks(site: string, url: string, schema: Schema): Promise<Answer | undefined> {
  if (!schema.dimensions.includes("link_place") || !schema.measures.has("link_clicks")) return undefined;
  const key = site + url;
  if (places?.key === key && Date.now() - places.at < PLACES_MAX_AGE_MS && places.answer.facts?.complete) return places.answer;
  const filters = [{ dimension: "url", in: [url] }];
  const answer = await ask({ site, filters, from: "-7d", to: "-20m", measures: ["link_clicks"], groupBy: ["link_place"], limit: MAX_PLACES + 1 });
  places = { key, at: Date.now(), answer };
  return answer;
}

async function ask(query: Query): Promise<Answer> {
  return answerOf(await client.query(query, { timeoutMs: TIMEOUT_MS }));
}
