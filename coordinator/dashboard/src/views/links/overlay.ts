// The dashboard's side of the overlay.
//
// The overlay asks every few seconds. A live stream would not do, because it pauses while this tab is in the
// background.

import SOURCE from "../../../../../edge/tracker/overlay.js?raw";
import { type Answers, SERVER, askOnce, refusalOf } from "../../live";
import { filtersOf } from "../../queries";
import { entries, text } from "../../answers/answer";
import { pageOf } from "../../text/names";
import { DEMO_SITE, demoPage, fromDemoPage } from "./demo";
import type { PageScope } from "./queries";
import { RECENT, risingQueries } from "./recent";
import { type Report, buildReport, spellingsOf } from "./report";
import { trendQueries } from "./trends";

/** The tracker loads the overlay in a window of this name. */
const WINDOW_NAME = "tidemark-overlay";
const MAX_LINKS = 5_000;
const MAX_PLACES = 1_000;
const TIMEOUT_MS = 8_000;

type Served = Omit<PageScope, "url">;

/** Site whose pages get answers. It outlives the view, so that the editor can use the dashboard meanwhile. */
let served: Served | undefined;
/** Windows with a question in progress. */
const waiting = new WeakSet<MessageEventSource>();
let opened: Window | null = null;

export function serveOverlay(scope: Served): void {
  served = scope;
  addEventListener("message", answerOverlay);
}

/** Returns the address at which the overlay shows a page. */
export function overlayPage(site: string, url: string): string | undefined {
  return site === DEMO_SITE ? demoPage(url) : pageOf(site, url);
}

export function openOverlay(address: string): void {
  // A page with an opener policy loses the name of its window. A window that shows the page already would only scroll,
  // so it is closed.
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
  const { site, where, schema } = served;
  // A page of the dashboard's own origin has the rights of this window anyway.
  const isDemo = site === DEMO_SITE && origin === location.origin;
  if (!isDemo && !isOriginOf(site, origin)) return;
  waiting.add(source);
  let report: Report;
  try {
    const toCounted = isDemo ? fromDemoPage : String;
    const scope = { site, where, schema, url: await countedUrl(site, toCounted(String(data.page))) };
    const hrefs: string[] = data.links.slice(0, MAX_LINKS).map(String);
    const links = hrefs.map((href) => ({ href, spellings: spellingsOf(toCounted(href)) }));
    const minor = new Set<number>(Array.isArray(data.minor) ? data.minor.slice(0, MAX_LINKS) : []);
    report = buildReport(scope, links, minor, await answersAbout(scope));
    if (isDemo) for (const story of report.missing) story.href = demoPage(story.href);
  } catch (error) {
    report = {
      summary: "No numbers at the moment",
      notes: [refusalOf(error) ?? "The dashboard cannot reach its server."],
      spots: [],
      missing: [],
    };
  }
  waiting.delete(source);
  source.postMessage({ tidemark: "report", site, ...report }, { targetOrigin: origin });
}

function isOriginOf(site: string, origin: string): boolean {
  const host = site.replace(/^www\./, "");
  return [host, `www.${host}`].some(
    (name) => URL.canParse(`https://${name}`) && new URL(`https://${name}`).origin === origin,
  );
}

async function countedUrl(site: string, page: string): Promise<string> {
  const spellings = spellingsOf(page);
  const query = { site, from: "-1h", measures: ["views"], groupBy: ["url"], filters: filtersOf({ url: spellings }) };
  const { viewed } = await askOnce({ viewed: query }, TIMEOUT_MS);
  return (
    spellings.find((spelling) => entries(viewed).some((row) => text(row, "url") === spelling)) ?? spellings[0] ?? "/"
  );
}

function answersAbout(scope: PageScope): Promise<Answers> {
  const { site, url, where, schema } = scope;
  const hasPlaces = schema.dimensions.includes("link_place") && schema.measures.has("link_clicks");
  const places = {
    site,
    ...RECENT,
    versus: "usual:share:7d",
    filters: filtersOf({ ...where, url: [url] }),
    measures: ["link_clicks"],
    groupBy: ["link_place"],
    limit: MAX_PLACES + 1,
  };
  return askOnce({ ...trendQueries(scope), ...risingQueries(scope), ...(hasPlaces && { places }) }, TIMEOUT_MS);
}
