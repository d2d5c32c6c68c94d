// Saved views of a site, and groups of sites.

import { useEffect, useState } from "preact/hooks";
import type { Filter } from "../live/request";
import { exchange } from "../live/site-list";
import { IS_SHARED_PAGE } from "../live/token";
import { type Filters, isSite, toWhere } from "./address";
import { useChangeCount } from "./settings";

export interface SavedView {
  id: string;
  name: string;
  sites: string[];
  filters: Filter[];
  /** Only a group has a time zone. */
  timezone?: string;
}

type Reply = { views: SavedView[] };

/**
 * Returns the views of a site, and after them all groups that the person may read. Reads them again after each change
 * of this page. A shared link has none.
 */
export function useSavedViews(site: string, isNeeded = true): { views: SavedView[]; problem?: string } {
  const [loaded, setLoaded] = useState<{ site: string; problem?: string } & Reply>();
  const changes = useChangeCount();
  useEffect(() => {
    if (IS_SHARED_PAGE || !isNeeded) return undefined;
    let isCurrent = true;
    const lists = [...(isSite(site) ? [site] : []), "*"].map((site) => exchange<Reply>("saved-views", "GET", { site }));
    Promise.all(lists).then(
      (replies) => isCurrent && setLoaded({ site, views: replies.flatMap(({ views }) => views) }),
      ({ message }: Error) =>
        isCurrent && setLoaded({ site, views: [], problem: `The saved views cannot be read: ${message}.` }),
    );
    return () => {
      isCurrent = false;
    };
  }, [site, changes, isNeeded]);
  return loaded?.site === site ? loaded : { views: [] };
}

/** Returns the sites and filters of a view, as an address has them. */
export function toAddress({ sites, filters }: SavedView): { site: string; where: Filters } {
  return { site: sites.join(" "), where: toWhere(filters) };
}

/** Returns the view with exactly these sites and filters. */
export function findView(views: SavedView[], site: string, where: Filters): SavedView | undefined {
  return views.find((view) => toKey(toAddress(view)) === toKey({ site, where }));
}

/** Returns a text that does not depend on the order of sites, conditions and values. */
function toKey({ site, where }: ReturnType<typeof toAddress>): string {
  const pairs = Object.entries(where).flatMap(([condition, values]) => values.map((value) => [condition, value]));
  return JSON.stringify([site.split(" ").sort(), pairs.sort()]);
}

export function saveView({ sites, ...view }: Omit<SavedView, "id">): Promise<Reply> {
  return exchange("saved-views", "POST", { site: sites.join(" ") }, view);
}

export function deleteView({ sites, id }: SavedView): Promise<Reply> {
  return exchange("saved-views", "DELETE", { site: sites.join(" "), id });
}
