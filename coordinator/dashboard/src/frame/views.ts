// Table of the views: their titles, and the parts of the frame that apply to each.

import type { Address, Filters, ViewName } from "../state/address";
import { onlyFilters, readerFilters } from "../state/readers";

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
  places: { title: "Places", hasRange: true, isShared: true },
  days: { title: "Compare", isShared: true },
  sites: { title: "Sites", hasRange: true },
  board: { title: "Board", isShared: true },
  dead: { title: "Dead links", hasRange: true },
  events: { title: "Events" },
  check: { title: "Check", ignoresFilters: true },
  flow: { title: "System", ignoresFilters: true },
  compare: { title: "Other product", ignoresFilters: true },
};

/** Returns the filters that apply to the view. */
export function applicableFilters({ view, where }: Address): Filters {
  if (VIEW_TRAITS[view].ignoresFilters) return {};
  return view === "links"
    ? readerFilters(where)
    : onlyFilters(where, (dimension) => view !== "url" || dimension !== "url");
}
