// Lookups of typed names in a site's recent events, so that a form can question a name that matches nothing.

import { entries, number, text } from "../../answers/answer";
import { ifComplete } from "../../answers/completeness";
import { type Filter, askOnce } from "../../live";
import { patternFilters } from "../../queries/patterns";
import { readableUrl } from "../../text/names";
import { nearSpelling } from "../../text/spelling";

const DAYS = 30;
const MAX_VALUES = 1_000;
const TIMEOUT_MS = 5_000;
const ORIGIN = /^https?:\/\/[^/]*/i;

/** Name that matches nothing. */
export interface Doubt {
  /** Name of the form's field, and the part of its text that `near` would replace. */
  field: string;
  typed: string;
  problem: string;
  near: string | undefined;
}

/** Returns the most frequent values of a dimension. Throws if some may be missing. */
async function recentValues(site: string, dimension: string, filters: Filter[] = [], limit = MAX_VALUES) {
  // Without a measure, a query counts views.
  const measures = dimension === "kind" ? ["count()"] : [];
  const query = { site, from: `-${DAYS}d`, measures, groupBy: [dimension], filters, limit };
  const answer = ifComplete((await askOnce({ query }, TIMEOUT_MS))["query"]);
  if (!answer) throw new Error("the answer is not complete");
  return entries(answer)
    .filter((row) => Object.values(row).some(number))
    .map((row) => text(row, dimension));
}

/** Returns the pattern of a page's folder, or the page if it is in none. */
export function folderPattern(url: string): string {
  return url.replace(/^((?:https?:\/\/[^/]+)?\/[^/?]+\/).+/, "$1*");
}

/** Returns frequent values, and rare ones that contain the name. A name without a slash may be meant as a page, too. */
async function candidates(site: string, dimension: string, value: string): Promise<string[]> {
  const core = value.replace(ORIGIN, "").replaceAll(/^\/+|[/*]+$/g, "");
  const lists = await Promise.allSettled([
    recentValues(site, dimension),
    core === "" ? [] : recentValues(site, dimension, [{ dimension, containsAnyCase: core }]),
    dimension === "kind" ? recentValues(site, "url") : [],
  ]);
  const values = lists.flatMap((list) => (list.status === "fulfilled" ? list.value : [])).filter(Boolean);
  if (dimension !== "url" && dimension !== "kind") return values;
  return values.map((url) => readableUrl(value.includes("*") ? folderPattern(url) : url));
}

/** Questions a value of a dimension that no recent event has. A page may be a pattern. A failed lookup has no doubt. */
export async function doubtValue(
  site: string,
  input: Pick<Doubt, "field" | "typed">,
  dimension: string,
  value = input.typed,
): Promise<Doubt[]> {
  // A goal drops the parameters of a pattern if its pages are stored without them.
  const isPattern = dimension === "url" && value.includes("*");
  const filters = isPattern ? patternFilters(value.replace(/\?.*/, "*")) : [{ dimension, in: [value] }];
  const matches = await recentValues(site, dimension, filters, 1).catch(() => undefined);
  if (matches?.length !== 0) return [];
  const noun = { url: "page", kind: "event" }[dimension] ?? dimension;
  const near = nearSpelling(dimension === "url" ? readableUrl(value) : value, await candidates(site, dimension, value));
  return [{ ...input, problem: `No ${noun} of the last ${DAYS} days matches “${input.typed}”.`, near }];
}

/** Questions the hosts that no recent page, referrer or clicked link has. Test pages on the own machine pass. */
export async function doubtHosts(site: string, field: string, typedHosts: string[]): Promise<Doubt[]> {
  const doubted = typedHosts.filter((typed) => !/^(null|(.+\.)?localhost|[\d.]+|\[.*\])$/.test(hostName(typed)));
  if (doubted.length === 0) return [];
  const [pages, ...links] = await Promise.allSettled([
    recentValues(site, "url", [{ dimension: "url", prefix: "http" }]),
    recentValues(site, "referrer"),
    recentValues(site, "link_url"),
  ]);
  // A schema may lack the other two.
  if (pages.status === "rejected") return [];
  const addresses = [pages, ...links].flatMap((list) => (list.status === "fulfilled" ? list.value : []));
  const hosts = [...new Set([site, ...addresses.map(hostName)])].filter(Boolean);
  return doubted
    .filter((typed) => !hosts.includes(hostName(typed)))
    .map((typed) => {
      const host = hostName(typed);
      const near = nearSpelling(host, hosts);
      const problem = `No page or link of the last ${DAYS} days has the host “${host}”.`;
      return { field, typed, problem, near: near && typed.toLowerCase().replace(host, near) };
    });
}

function hostName(address: string): string {
  return address.toLowerCase().replaceAll(/^(https?:\/\/)?(www\.)?|(:\d+)?(\/.*)?$/g, "");
}
