// Patterns of pages, for shops that confirm each order at an address of its own.

import type { Filter } from "../live";

/** Part of an address that stands for one order: a number, perhaps after a short word, or a long key with a digit. */
const KEY = /^([a-z_]{0,8}[-_]?\d[\d-]*|(?=.*\d)\w{8,}|[\da-f-]{32,})(\.html?)?$/i;

/** Returns the pattern that a page shares with those of other orders, or undefined if it has no key. */
export function patternOf(url: string): string | undefined {
  const pattern = url.replaceAll(/(?<=[/=])[^/?&=]+(?=[/?&]|$)/g, (part) => (KEY.test(part) ? "*" : part));
  // Without a word, it would match every page.
  return pattern !== url && /\w/.test(pattern) ? pattern.replace(/\*[*/]*(\?.*)?$/, "*") : undefined;
}

/** Returns the filters by which a goal selects the pages of a pattern. */
export function patternFilters(pattern: string): Filter[] {
  const [prefix = "", ...within] = pattern.split("*");
  const suffix = within.pop();
  return [
    { dimension: "url", prefix },
    ...within.filter(Boolean).map((contains) => ({ dimension: "url", contains })),
    ...(suffix ? [{ dimension: "url", suffix }] : []),
  ];
}
