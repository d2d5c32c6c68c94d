// Names of dimensions and their values.

import { own } from "../data/own";
import { type Filters, OPERATORS, parseCondition } from "../state/address";
import { momentOf, siteFormat } from "../state/zone";
import { dateAndTime } from "./format";
import { inWords } from "./measures";
import { placeName } from "./places";

const TITLES: Record<string, [one: string, many: string]> = {
  url: ["Page", "Pages"],
  site: ["Site", "Sites"],
  source: ["Source of the view", "Sources by view"],
  channel: ["Channel of the view", "Channels by view"],
  referrer: ["Linking site", "Linking sites"],
  referrer_url: ["Linking page", "Linking pages"],
  campaign: ["Campaign of the view", "Campaigns by view"],
  section: ["Section", "Sections"],
  title: ["Headline", "Headlines"],
  author: ["Author", "Authors"],
  tag: ["Tag", "Tags"],
  published_at: ["Published", "Times of publication"],
  published_on: ["Published", "Days of publication"],
  story_age: ["Age of the story", "Ages"],
  story_length: ["Length in words", "Lengths"],
  visit_headline: ["Tested headline", "Tested headlines"],
  previous_url: ["Previous page", "Previous pages"],
  link_place: ["Place of the link", "Places of links"],
  link_url: ["Link", "Links"],
  country: ["Country", "Countries"],
  subdivision: ["State or province", "States"],
  region: ["Region", "Regions"],
  city: ["City", "Cities"],
  language: ["Language", "Languages"],
  device: ["Device", "Devices"],
  browser: ["Browser", "Browsers"],
  os: ["System", "Systems"],
  visitor_type: ["New or returning", "New or returning"],
  reader: ["Reader", "Subscribers"],
  loyalty: ["Reader", "Loyal readers"],
  visit_entry: ["First page of the visit", "First pages"],
  visit_story: ["Last story of the visit", "Last stories"],
  recent_story: ["Last story of 30 days", "Last stories of 30 days"],
  request: ["Kind of request", "Kinds of requests"],
  reader_cohort: ["First visit", "First visits"],
  site_search: ["Search term", "Search terms"],
  access_log: ["Access log", "Access logs"],
  status: ["Status", "Status codes"],
  visit_source: ["Source", "Sources"],
  visit_channel: ["Channel", "Channels"],
  visit_campaign: ["Campaign", "Campaigns"],
  visit_medium: ["Medium (utm_medium)", "Media"],
  visit_content: ["Ad or link (utm_content)", "Ads and links"],
  visit_term: ["Keyword (utm_term)", "Keywords"],
};

/** Names of values that differ from the value with a capital letter. */
const VALUES: Record<string, Record<string, string>> = {
  channel: { ai: "AI assistants", sms: "SMS", link: "Other websites", internal: "This site", push: "Push messages" },
  story_age: { first_week: "Days 2 to 7", first_month: "Days 8 to 30" },
  device: { bot: "Bots", tv: "TV", desktop: "Computer", mobile: "Phone" },
  request: {
    page: "Pages",
    file: "Files",
    error: "Errors",
    prefetch: "Fetched ahead",
    preview: "Previews",
    redirect: "Redirects",
    feed: "Feeds",
    check: "Health checks",
    call: "Calls of scripts",
    seo: "SEO tools",
    "ai crawler": "AI crawlers",
  },
};
/** Dimensions whose values are words, and not names. */
const WORDS = new Set(["channel", "device", "request", "visitor_type", "reader", "loyalty", "story_age"]);

const NO_TAG = "None, or not recorded";
/** Names of a missing value. */
const EMPTY: Record<string, string> = {
  referrer: "Direct, or from this site",
  referrer_url: "Direct, or from this site",
  source: "Direct or unknown",
  campaign: "No campaign",
  section: "No section",
  author: "No author",
  tag: "No tag",
  published_at: "No date",
  published_on: "No date",
  story_age: "No date",
  previous_url: "None on this site",
  visit_source: "Direct or unknown",
  visit_channel: "Not recorded",
  visit_campaign: "No campaign",
  visit_medium: NO_TAG,
  visit_content: NO_TAG,
  visit_term: NO_TAG,
};

/** Returns the title of a dimension. */
export function dimensionTitle(dimension: string, many = false): string {
  return own(TITLES, dimension)?.[many ? 1 : 0] ?? inWords(dimension.replace(/^more\./, ""));
}

/** Returns a filter in words: "Country", "is not" and "Germany". A plain one needs no verb. */
export function filterWords(condition: string, value: string) {
  const { dimension, operator } = parseCondition(condition);
  const name = operator === "*" ? value : valueName(dimension, value);
  return { title: dimensionTitle(dimension), verb: operator && OPERATORS[operator], name };
}

/** Returns filters as the end of a sentence: "Tag is acme, and Country is not Germany or France". */
export function filtersInWords(where: Filters): string {
  const conditions = Object.entries(where).map(([condition, values]) => {
    const { dimension, operator } = parseCondition(condition);
    const names = values.map((value) => filterWords(condition, value).name);
    return `${dimensionTitle(dimension)} ${OPERATORS[operator]} ${names.join(operator === "*" ? " and " : " or ")}`;
  });
  return conditions.join(", and ");
}

/** Returns the readable form of a value. */
export function valueName(dimension: string, value: string): string {
  if (dimension === "url") return readableUrl(value) || "(none)";
  if (value === "") return own(EMPTY, dimension) ?? "Unknown";
  if (value === OTHER) return "All others";
  if (["referrer_url", "link_url", "previous_url", "visit_entry", "visit_story", "recent_story"].includes(dimension))
    return readableUrl(value);
  if (dimension === "published_at") {
    const published = publicationOf(value);
    return published === undefined ? value : (publicationDay(value) ?? dateAndTime(published));
  }
  if (dimension === "published_on") return value.replace("..", " to ");
  if (dimension === "visit_channel") return valueName("channel", value);
  if (!WORDS.has(dimension)) return placeName(dimension, value) ?? value;
  return own(VALUES[dimension], value) ?? inWords(value);
}

/**
 * Converts a value of `published_at` to Unix seconds. Only ISO 8601 counts, because browsers guess a time for almost
 * any text. The default zone is that of the site.
 */
export function publicationOf(value: string): number | undefined {
  const [, day, clock = "00:00", zone] =
    /^([1-9]\d{3}-\d\d-\d\d)(?:[T ]([\d:.]+)(Z|[+-]\d\d:\d\d)?)?$/.exec(value) ?? [];
  if (!day) return undefined;
  const time = zone ? Date.parse(`${day}T${clock}${zone}`) / 1_000 : momentOf(day, clock);
  return Number.isNaN(time) ? undefined : time;
}

/** Formats a value of `published_at` that has no time of day, and so no age in hours. */
export function publicationDay(value: string): string | undefined {
  const midnight = value.includes(":") ? undefined : publicationOf(value);
  if (midnight === undefined) return undefined;
  return siteFormat({ day: "numeric", month: "short", year: "numeric" }).format(midnight * 1_000);
}

/** Decodes a URL. Invisible characters and those that change the direction of text stay encoded. */
export function readableUrl(url: string): string {
  try {
    return decodeURI(url).replaceAll(/[\s\p{Cc}\p{Bidi_Control}]/gu, encodeURIComponent);
  } catch {
    return url;
  }
}

/** Converts a typed or pasted URL, or a part of one, to the canonical form. */
export function typedUrl(text: string): string {
  const path = text.replace(/^https?:\/\/[^/]*/i, "").replace(/#.*$/, "");
  try {
    const encoded = path.replaceAll(/[^\x21-\x7e]|["<>`{}]/gu, encodeURIComponent);
    return encoded.replaceAll(/%([0-9a-f]{2})/gi, (code, digits: string) => {
      const letter = String.fromCharCode(Number.parseInt(digits, 16));
      return /[\w.~-]/.test(letter) ? letter : code.toUpperCase();
    });
  } catch {
    return path;
  }
}

/** Parameters that analytics add to links. The cluster removes them as well. */
const ANALYTICS = /^(utm_\w+|gclid|fbclid|msclkid|mc_cid|mc_eid)$/i;

/** Link to a page: its site, and its URL in canonical form. */
export interface Link {
  site: string;
  url: string;
}

/** Returns the page of a pasted link, or undefined for any other text. A link to one of `sites` needs no `https://`. */
export function linkOf(text: string, sites: readonly string[] = []): Link | undefined {
  const [, scheme, host, rest] = /^(https?:\/\/)?([^/?#\s]+)(\S*)$/i.exec(text.trim()) ?? [];
  if (host === undefined || rest === undefined) return undefined;
  const [path = "", query = ""] = rest.replace(/#.*$/, "").split(/\?(.*)/s);
  const kept = query.split("&").filter((part) => part !== "" && !ANALYTICS.test(part.split("=")[0] ?? ""));
  const site = host
    .toLowerCase()
    .replace(/^www\./, "")
    .replace(/:\d+$/, "");
  const isKnown = sites.some((known) => `.${site}`.endsWith(`.${known}`)) && (rest !== "" || site.includes("."));
  if (!scheme && !/^www\./i.test(host) && !isKnown) return undefined;
  return { site, url: typedUrl((path || "/") + (kept.length > 0 ? `?${kept.join("&")}` : "")) };
}

/**
 * Returns true if a URL as a link stays on its site. Browsers read `//a` and `/\a` as the host `a`, and drop tabs and
 * ends of lines.
 */
export function isOwnPath(url: string): boolean {
  return /^\/(?!\/)[^\\\s\p{Cc}]*$/u.test(url);
}

/** Returns the address of the page, or undefined if the URL does not belong to the site. */
export function pageOf(site: string, url: string): string | undefined {
  try {
    const home = new URL(`https://${site}`);
    const page = new URL(url, home);
    return site.includes(".") && page.host === home.host && page.protocol === home.protocol ? page.href : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the value of a single event's dimension, with commas between the items of a list. */
export function readableList(value: string): string {
  return value.split("\u001f").filter(Boolean).join(", ");
}

/** Name for all values beyond the limit of a dimension. It cannot be used as a filter. */
export const OTHER = "(other)";
