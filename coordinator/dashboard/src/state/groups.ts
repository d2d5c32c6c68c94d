// Several sites in one view: `*` for all that the person may read, or a list with spaces between the names.

import type { Address, Filters } from "./address";

export function hasSeveral(site: string): boolean {
  return site === "*" || isList(site);
}

export function isList(site: string): boolean {
  return site.includes(" ");
}

/** Returns the names in a list. `all` stand for `*`. */
export function splitSites(site: string, all: readonly string[] = [site]): readonly string[] {
  return site === "*" ? all : site.split(" ");
}

export function sitesTitle(site: string): string {
  return site === "*" ? "All sites" : isList(site) ? `${splitSites(site).length} sites` : site;
}

/** Returns the sites of the numbers on the screen. The table of Sites has all, unless a group is chosen. */
export function shownSites({ view, site }: Pick<Address, "view" | "site">): string {
  return view === "sites" && !isList(site) ? "*" : site;
}

/** Moves the filters by site into the sites, as saved views and links have them. */
export function withoutSiteFilters(sites: readonly string[], filters: Filters) {
  const { site: only, "site!": others = [], "site*": parts = [], ...where } = filters;
  const passes = (site: string) =>
    (only?.includes(site) ?? true) &&
    !others.includes(site) &&
    parts.every((part) => site.includes(part.toLowerCase()));
  return { sites: sites.filter(passes), where };
}
