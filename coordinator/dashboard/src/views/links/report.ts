// The report that an overlay draws: a label for each link, and the stories that the page lacks.

import { entries, figure } from "../../answers/answer";
import { completenessOf, ifComplete } from "../../answers/completeness";
import type { Answers } from "../../live";
import { sortRows } from "../../parts/lists/order";
import { type Standing, readStanding } from "../../queries/usual";
import { counted, exact, share } from "../../text/format";
import { linkOf, readableUrl, filterWords } from "../../text/names";
import { parseCondition } from "../../state/address";
import { shownText } from "../../text/shown-text";
import { CAPPED, type FollowedLink, type PageScope, followedLinks, isCapped } from "./queries";
import { risingStories, since } from "./recent";
import { type PlacedLink, type Spot, agrees, findSpots } from "./spots";
import { TREND_LEGEND, explainTrend, trendSigns } from "./trends";

const FIT_NOTES = { better: "Strong for its place", weaker: "Weak for its place" };
const MAX_FIT_TITLES = 3;

interface Label {
  text: string;
  /** Text for a tight spot. */
  short: string;
  hint: string;
  mark: string;
}

interface PageLink {
  href: string;
  spellings: string[];
}

/** Page that links lead to. */
interface Target extends PlacedLink, FollowedLink {
  /** Clicks at its most clicked place, beside those that this place usually gets. */
  fit?: Standing | undefined;
}

export interface Report {
  summary: string;
  notes: string[];
  spots: (Label & { place: number; href: string; url: string })[];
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
  const places = new Map(entries(ifComplete(answers["places"])).map((row) => [Number(row["link_place"]), row]));
  const byPlace = new Map([...places].map(([place, row]) => [place, Number(row["link_clicks"])]));
  // After a change of the order, the clicks at a place may be those of another story.
  const hasFits = isWhole && agrees(targets, byPlace);
  const divided = findSpots(targets, byPlace, minor);
  const spots: Report["spots"] = [];
  for (const [index, target] of targets.entries()) {
    const [main = 0] = sortRows(target.places, (place) => byPlace.get(place), "descending");
    if (hasFits) target.fit = readStanding(places.get(main), "link_clicks");
    if (target.clicks === 0 && !target.trend) continue;
    for (const [rank, spot] of (divided[index] ?? []).entries()) {
      spots.push({
        ...buildLabel(target, spot, rank === 0),
        place: spot.place,
        href: links[spot.place - 1]?.href ?? "",
        url: target.url,
      });
    }
  }

  const notes = [
    `Labels show clicks, and the share of this page's visitors.${spots.some(({ mark }) => mark) ? ` ${TREND_LEGEND}` : ""}`,
    "A click on a label opens its story in the dashboard, where you can test its headline.",
  ];
  const readers = Object.entries(where).map(([condition, values]) =>
    values
      .map((value) => filterWords(condition, value))
      .map(({ title, verb, name }) => (verb ? `${title} ${verb} ${name}` : name))
      .join(parseCondition(condition).operator ? ", " : " or "),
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
    notes: [...notes, ...describeFits(targets)],
    spots,
    missing: risingStories(answers, (url) => linked.has(url)).map(({ url, title, views }) => ({
      href: url,
      title: shownText(title ?? readableUrl(url)),
      text: `${counted(views, "views")} in 30 minutes`,
    })),
  };
}

function findTargets(page: string, links: PageLink[], answers: Answers): Target[] {
  const followed = new Map(followedLinks(page, answers).map((link) => [link.url, link]));
  const targets = new Map<string, Target>();
  for (const [index, { spellings }] of links.entries()) {
    const url = spellings.find((spelling) => followed.has(spelling)) ?? spellings[0] ?? "";
    const { clicks = 0, share = null, title, trend } = followed.get(url) ?? {};
    const target: Target = targets.get(url) ?? { url, places: [], clicks, share, title, trend };
    target.places.push(index + 1);
    targets.set(url, target);
  }
  return [...targets.values()];
}

/**
 * Arrow and share of readers belong to the target. So only its main link has the arrow, and only a link with all its
 * clicks has the share.
 */
function buildLabel(target: Target, { clicks, links }: Spot, isMain: boolean): Label {
  const { trend, fit } = target;
  const { mark, arrow } = trendSigns(isMain ? trend : undefined);
  const readers = clicks === target.clicks && target.share ? share(target.share) : undefined;
  const short = `${arrow}${exact(clicks)}${links > 1 ? " in all" : ""}`;
  const hints = [
    `${counted(clicks, "clicks")} ${since()}${links > 1 ? ` on ${links} links together` : ""}${readers ? `, by ${readers} of the visitors` : ""}.`,
  ];
  if (clicks !== target.clicks) hints.push(`All links to this page: ${exact(target.clicks)}.`);
  if (trend) hints.push(explainTrend(trend));
  if (fit)
    hints.push(`Usual for its ${target.places.length > 1 ? "most clicked place" : "place"}: ${exact(fit.median)}.`);
  return { mark, short, text: readers ? `${short} · ${readers}` : short, hint: hints.join(" ") };
}

function describeFits(targets: Target[]): string[] {
  return Object.entries(FIT_NOTES).flatMap(([verdict, note]) => {
    const names = targets
      .filter(({ fit }) => fit?.verdict === verdict)
      .map(({ url, title }) => shownText(title ?? readableUrl(url)));
    const more = names.length - MAX_FIT_TITLES;
    return names.length > 0
      ? `${note}: ${names.slice(0, MAX_FIT_TITLES).join("; ")}${more > 0 ? `; and ${more} more` : ""}`
      : [];
  });
}
