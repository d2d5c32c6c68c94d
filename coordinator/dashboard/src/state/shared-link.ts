// The shared link through which the page was opened, if any.

import type { Filters } from "./address";
import { useSession } from "./session";

/** Returns the site and the filter of the link. The server adds the filter to every query. */
export function useSharedLink(): { site: string; where: Filters } | undefined {
  const session = useSession();
  return session?.state === "shared" ? session : undefined;
}
