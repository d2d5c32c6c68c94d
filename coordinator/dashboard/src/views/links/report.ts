// The report that an overlay draws: a label for each link, and the stories that the page lacks.
//
// Owns: matching links with counted pages, and all words. Does not own: asking and sending (overlay.ts).

import { entries, figure, number, text } from "../../answers/answer";
import { completenessOf } from "../../answers/completeness";
import { counted, exact, share } from "../../text/format";
import { linkOf, readableUrl } from "../../text/names";
import { shownText } from "../../text/shown-text";
import { type Verdict, judge } from "./places";
import { type Answers, CAPPED, type FollowedLink, followedLinks, isCapped } from "./queries";
import { risingStories, since } from "./recent";

const ARROWS = { more: "▲ ", less: "▼ ", "": "" };

export interface Report {
  summary: string;
  notes: string[];
  /** By the address of the link. */
  labels: Record<string, { text: string; hint: string; mark: Verdict["mark"] }>;
  missing: { href: string; title: string; text: string }[];
}

/** Returns the URLs under which an address may count, the most exact one first. Sites drop parameters, and redirect a last slash. */
export function spellingsOf(href: string): string[] {
  const url = linkOf(href)?.url;
  if (url === undefined) return [];
  const path = url.replace(/\?.*/s, "");
  return [...new Set([url, path, path.endsWith("/") ? path.slice(0, -1) || "/" : `${path}/`])];
}

/** Returns the report for a page whose links have these addresses, in the order of their places. */
export function reportOf(page: string, hrefs: string[], answers: Answers): Report {
  const followed = new Map(followedLinks(answers).map((link) => [link.url, link]));
  const targets = new Map<string, { places: number[]; clicks: number }>();
  const linked = new Set<string>();
  const urls = hrefs.map((href, index) => {
    const spellings = spellingsOf(href);
    const url = spellings.find((spelling) => followed.has(spelling)) ?? spellings[0] ?? "";
    const target = targets.get(url) ?? { places: [], clicks: followed.get(url)?.clicks ?? 0 };
    target.places.push(index + 1);
    targets.set(url, target);
    for (const spelling of spellings) linked.add(spelling);
    return url;
  });
  const { isComplete, text: gap } = completenessOf(answers);
  const earlier = new Map(entries(answers["places"]).map((row) => [Number(text(row, "link_place")), number(row["link_clicks"]) ?? 0]));
  const isWhole = isComplete && !isCapped(page, answers);
  // Missing data would look like missing clicks.
  const verdicts = isWhole ? judge([...targets.values()], earlier) : undefined;
  const verdictByUrl = new Map([...targets.keys()].map((url, index) => [url, verdicts?.[index]]));
  const labels: Report["labels"] = {};
  for (const [index, href] of hrefs.entries()) {
    const url = urls[index] ?? "";
    const verdict = verdictByUrl.get(url);
    if (followed.has(url) || verdict?.mark) labels[href] = labelOf(followed.get(url), verdict);
  }
  const notes = ["Labels have the clicks, and the share of this page's readers."];
  if (isWhole) notes.push(verdicts ? "▲ more, ▼ fewer clicks than this place usually gets." : "Links are compared with their places once this page has had more clicks.");
  if (isCapped(page, answers)) notes.push(CAPPED);
  if (answers["links.each"]?.facts?.truncated) notes.push(`Only the ${exact(followed.size)} most followed links have a label.`);
  else if (isWhole) notes.push("Links without a label had no clicks.");
  const clicks = counted(figure(answers["links.all"], "views") ?? 0, "clicks");
  return {
    summary: `${clicks} ${since()}${isComplete ? "" : `. ${gap}`}`,
    notes,
    labels,
    missing: risingStories(answers, (url) => linked.has(url)).map(({ url, title, views }) => ({
      href: url,
      title: shownText(title ?? readableUrl(url)),
      text: `${counted(views, "views")} in 30 minutes`,
    })),
  };
}

function labelOf(link: FollowedLink | undefined, verdict: Verdict | undefined): Report["labels"][string] {
  const mark = verdict?.mark ?? "";
  const clicks = link?.clicks ?? 0;
  const readers = link?.share ? share(link.share) : undefined;
  return {
    mark,
    text: `${ARROWS[mark]}${exact(clicks)}${readers ? ` · ${readers}` : ""}`,
    hint: `${counted(clicks, "clicks")} ${since()}${readers ? `, by ${readers} of the readers` : ""}.${verdict ? ` Usual for this place: ${exact(verdict.usual)}.` : ""}`,
  };
}
