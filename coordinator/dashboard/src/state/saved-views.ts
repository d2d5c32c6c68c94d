// Saved views of a site.

import { useEffect, useState } from "preact/hooks";
import type { Filter } from "../live/request";
import { exchange } from "../live/site-list";
import { IS_SHARED_PAGE } from "../live/token";
import { isSite } from "./address";
import { useChangeCount } from "./settings";

export interface SavedView {
  id: string;
  name: string;
  filters: Filter[];
}

type Reply = { views: SavedView[] };

/** Returns the views, and reads them again after each change of this page. A shared link has none. */
export function useSavedViews(site: string): SavedView[] {
  const [loaded, setLoaded] = useState<{ site: string } & Reply>();
  const changes = useChangeCount();
  useEffect(() => {
    if (IS_SHARED_PAGE || !isSite(site)) return undefined;
    let isCurrent = true;
    exchange<Reply>("saved-views", "GET", { site }).then(
      ({ views }) => isCurrent && setLoaded({ site, views }),
      // The forms work without them.
      () => undefined,
    );
    return () => {
      isCurrent = false;
    };
  }, [site, changes]);
  return loaded?.site === site ? loaded.views : [];
}

export function saveView(site: string, view: Omit<SavedView, "id">): Promise<Reply> {
  return exchange("saved-views", "POST", { site }, view);
}

export function deleteView(site: string, id: string): Promise<Reply> {
  return exchange("saved-views", "DELETE", { site, id });
}
