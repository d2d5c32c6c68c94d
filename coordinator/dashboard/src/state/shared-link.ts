// The shared link through which the page was opened, if any.

import { useMemo } from "preact/hooks";
import { type Filters, toWhere } from "./address";
import { useSession } from "./session";

/** Returns the site and the filters of the link. The server adds the filters to every query. */
export function useSharedLink(): { site: string; where: Filters } | undefined {
  const session = useSession();
  return useMemo(
    () => (session?.state === "shared" ? { site: session.site, where: toWhere(session.filters) } : undefined),
    [session],
  );
}
