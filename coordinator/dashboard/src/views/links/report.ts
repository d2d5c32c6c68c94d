// The report that an overlay draws: a label for each link, and the stories that the page lacks.
//
// Owns: matching links with counted pages, and all words. Does not own: asking and sending (overlay.ts).

import type { Answer } from "../../live";
import { titlesByPage } from "../traffic/url-table";
import { figure } from "../../answers/answer";
import { completenessOf, ifComplete } from "../../answers/completeness";
import { counted, exact, share } from "../../text/format";
import { linkOf, readableUrl, valueName } from "../../text/names";
import { shownText } from "../../text/shown-text";
import { type Answers, CAPPED, type PageScope, countsBy, followedLinks, isCapped } from "./queries";
import { risingStories, since } from "./recent";
import { type Spot, findSpots } from "./spots";
import { ARROWS, TREND_LEGEND, explainTrend, findTrends } from "./trends";
import { type PlacedLink, type Verdict, judge } from "./verdicts";

const FIT_NOTES = { more: "Strong for its place", less: "Weak for its place" };
const MAX_FIT_TITLES = 3;

interface Label {
  text: string;
  /** Text for a tight spot. */
  short: string;
  hint: string;
  mark: Verdict["mark"];
}

interface PageLink {
  href: string;
  spellings: string[];
}

/** Page that links lead to. */
interface Target extends PlacedLink {
  url: string;
  share: number | null;
  trend: Verdict | undefined;
  /** Comparison with the clicks that its places usually get. */
  fit?: Verdict | undefined;
}

export interface Report {
  summary: string;
  notes: string[];
  spots: (Label & { place: number; href: string })[];
  /** By the address of the link, for edges and bookmarks of 0.3.0. */
  labels: Record<string, Label>;
  missing: { href: string; title: string; text: string }[];
}

/**
 * Returns the URLs under which an address may count, the most exact one first. Sites drop parameters, and redirect a
 * last slash.
 */
export function spellingsOf(href: string): string[] {
  const url = linkOf(href)?.url;
  if (url === undefined) return [];
  const path = url.replace(/\?.*/s, "");
  return [...new Set([url, path, path.endsWith("/") ? path.slice(0, -1) || "/" : `${path}/`])];
}

/**
 * Returns the report for a page with these links, in the order of their places. Links at `minor` places get no label of
 * their own.
 */
export function buildReport(
  { url: page, where }: PageScope,
  links: PageLink[],
  minor: ReadonlySet<number>,
  answers: Answers,
): Report {
  const { isComplete, text: gap } = completenessOf(answers);
  const each = answers["links.each"];
  const isWhole = isComplete && !isCapped(page, each);
  const targets = findTargets(page, links, answers);
  // Missing data would look like missing clicks.
  const fits = isWhole ? judge(targets, clicksByPlace(answers["places"])) : undefined;
  const divided = findSpots(targets, clicksByPlace(ifComplete(answers["places.recent"])), minor);
  const spots: Report["spots"] = [];
  const labels: Report["labels"] = {};
  for (const [index, target] of targets.entries()) {
    target.fit = fits?.[index];
    if (target.clicks === 0 && !target.trend?.mark) continue;
    for (const [rank, spot] of (divided[index] ?? []).entries()) {
      spots.push({
        ...buildLabel(target, spot, rank === 0),
        place: spot.place,
        href: links[spot.place - 1]?.href ?? "",
      });
    }
    for (const place of target.places)
      labels[links[place - 1]?.href ?? ""] = buildLabel(
        target,
        { place, clicks: target.clicks, links: target.places.length },
        true,
      );
  }

  const notes = [
    `Labels show clicks, and the share of this page's readers.${spots.some(({ mark }) => mark) ? ` ${TREND_LEGEND}` : ""}`,
  ];
  const readers = Object.entries(where).map(([dimension, values]) =>
    values.map((value) => valueName(dimension, value)).join(" or "),
  );
  if (readers.length > 0) notes.push(shownText(`Only these readers: ${readers.join(", ")}.`));
  if (divided.flat().some((spot) => spot.links > 1 && spot.clicks > 0))
    notes.push("“In all” counts all links to a page together, because the clicked one is not known.");
  if (isCapped(page, each)) notes.push(CAPPED);
  if (each?.facts?.truncated) notes.push("Only the most followed links have a label.");
  const linked = new Set(links.flatMap(({ spellings }) => spellings));
  const clicks = counted(figure(answers["links.all"], "views") ?? 0, "clicks");
  return {
    summary: `${clicks} ${since()}${isComplete ? "" : `. ${gap}`}`,
    notes: [...notes, ...describeFits(targets, answers)],
    spots,
    labels,
    missing: risingStories(answers, (url) => linked.has(url)).map(({ url, title, views }) => ({
      href: url,
      title: shownText(title ?? readableUrl(url)),
      text: `${counted(views, "views")} in 30 minutes`,
    })),
  };
}

function findTargets(page: string, links: PageLink[], answers: Answers): Target[] {
  const followed = new Map(followedLinks(answers).map((link) => [link.url, link]));
  const trends = findTrends(page, answers);
  const targets = new Map<string, Target>();
  for (const [index, { spellings }] of links.entries()) {
    const url =
      spellings.find((spelling) => followed.has(spelling)) ??
      spellings.find((spelling) => trends?.has(spelling)) ??
      spellings[0] ??
      "";
    const { clicks = 0, share = null } = followed.get(url) ?? {};
    const target: Target = targets.get(url) ?? { url, places: [], clicks, share, trend: trends?.get(url) };
    target.places.push(index + 1);
    targets.set(url, target);
  }
  return [...targets.values()];
}

function clicksByPlace(answer: Answer | undefined): Map<number, number> {
  return new Map([...countsBy(answer, "link_place", "link_clicks")].map(([place, clicks]) => [Number(place), clicks]));
}

/**
 * Arrow and share of readers belong to the target. So only its main link has the arrow, and only a link with all its
 * clicks has the share.
 */
function buildLabel(target: Target, { clicks, links }: Spot, isMain: boolean): Label {
  const { trend, fit } = target;
  const mark = (isMain && trend?.mark) || "";
  const readers = clicks === target.clicks && target.share ? share(target.share) : undefined;
  const short = `${ARROWS[mark]}${exact(clicks)}${links > 1 ? " in all" : ""}`;
  const hints = [
    `${counted(clicks, "clicks")} ${since()}${links > 1 ? ` on ${links} links together` : ""}${readers ? `, by ${readers} of the readers` : ""}.`,
  ];
  if (clicks !== target.clicks) hints.push(`All links to this page: ${exact(target.clicks)}.`);
  if (trend) hints.push(explainTrend(trend));
  if (fit)
    hints.push(`Usual for its ${target.places.length > 1 ? "places" : "place"}: ${exact(Math.round(fit.usual))}.`);
  return { mark, short, text: readers ? `${short} · ${readers}` : short, hint: hints.join(" ") };
}

function describeFits(targets: Target[], answers: Answers): string[] {
  const titles = titlesByPage(answers["links.titles"]);
  return Object.entries(FIT_NOTES).flatMap(([mark, note]) => {
    const names = targets
      .filter(({ fit }) => fit?.mark === mark)
      .map(({ url }) => shownText(titles.get(url) ?? readableUrl(url)));
    const more = names.length - MAX_FIT_TITLES;
    return names.length > 0
      ? `${note}: ${names.slice(0, MAX_FIT_TITLES).join("; ")}${more > 0 ? `; and ${more} more` : ""}`
      : [];
  });
}
