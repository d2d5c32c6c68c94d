// Table of the views: their titles, and the parts of the frame that apply to each.

import { PUBLISHED_ON, STORY_AGE } from "../state/schema";
import type { Address, Filters, ViewName } from "../state/address";
import { onlyFilters, readerFilters } from "../state/readers";
import type { LinkScope } from "../state/shared-link";

interface ViewTraits {
  title: string;
  hasRange?: true;
  ignoresFilters?: true;
  /** True if people with a shared link can open it. */
  isShared?: true;
}

export const VIEW_TRAITS: Record<ViewName, ViewTraits> = {
  now: { title: "Now", isShared: true },
  traffic: { title: "Traffic", hasRange: true, isShared: true },
  url: { title: "Page", hasRange: true, isShared: true },
  goals: { title: "Goals", hasRange: true },
  links: { title: "Homepage" },
  authors: { title: "Authors", hasRange: true, isShared: true },
  sites: { title: "Sites", hasRange: true },
  board: { title: "Board", isShared: true },
  dead: { title: "Dead links", hasRange: true },
  events: { title: "Events" },
  check: { title: "Check", ignoresFilters: true },
  flow: { title: "System", ignoresFilters: true },
  settings: { title: "Settings", ignoresFilters: true },
  compare: { title: "Other product", ignoresFilters: true },
};

/** Returns true if the readers of a link can open a view. */
export function isInLink(view: ViewName, { showsGoals }: Pick<LinkScope, "showsGoals">): boolean {
  return VIEW_TRAITS[view].isShared || (view === "goals" && showsGoals);
}

/** Keys that open a view, in the order of the help. */
export const SHORTCUTS: [key: string, target: Partial<Address>, help: string][] = [
  ["1", { view: "now" }, "Now: what is read at this moment"],
  ["r", { view: "traffic" }, "Traffic: pages and sources of any time range"],
  ["8", { view: "traffic", range: "today", versus: "week" }, "Traffic: today beside a week before"],
  ["p", { view: "traffic", measure: "", panels: { places: "map" } }, "Traffic: the map"],
  ["g", { view: "goals" }, "Goals: what wins subscribers and buyers"],
  ["0", { view: "authors" }, "Authors: authors and sections in one table"],
  ["9", { view: "links" }, "Homepage: the links that readers follow"],
  ["2", { view: "url" }, "Page: the numbers of one page"],
  ["4", { view: "sites" }, "Sites: all sites side by side"],
  ["5", { view: "board" }, "Board: a full screen for the wall"],
  ["3", { view: "flow" }, "System: servers, and events on their way"],
  ["6", { view: "events" }, "Events: single events as they arrive"],
  ["7", { view: "compare" }, "Other product: its numbers beside these"],
];

/** Returns the filters that apply to the view. */
export function applicableFilters({ view, where }: Address): Filters {
  if (VIEW_TRAITS[view].ignoresFilters) return {};
  // Single events have no derived fields.
  if (view === "events") return onlyFilters(where, (dimension) => ![STORY_AGE, PUBLISHED_ON].includes(dimension));
  return view === "links"
    ? readerFilters(where)
    : onlyFilters(where, (dimension) => view !== "url" || dimension !== "url");
}

/** Returns the filters behind the numbers on the screen. Those of a page include its URL. */
export function shownFilters(address: Address): Filters {
  const where = applicableFilters(address);
  return address.view === "url" && address.url !== "" ? { ...where, url: [address.url] } : where;
}
