// The shared link through which the page was opened, if any.

import { useMemo } from "preact/hooks";
import { type Filters, toWhere } from "./address";
import { useSession } from "./session";

export interface LinkScope {
  /** One site, or a list. */
  site: string;
  /** The server adds these filters to every query. */
  where: Filters;
  showsGoals: boolean;
  showsBasis: boolean;
}

export function useSharedLink(): LinkScope | undefined {
  const session = useSession();
  return useMemo(() => {
    if (session?.state !== "shared") return undefined;
    return {
      site: session.site,
      where: toWhere(session.filters),
      showsGoals: session.goals,
      showsBasis: session.basis,
    };
  }, [session]);
}
