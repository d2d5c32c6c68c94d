// Requests for the shared links of a site.

import type { Filter } from "../../live";
import { exchange } from "../../live/site-list";

export interface NewLink {
  name: string;
  /** RFC 3339, or a date for its first moment. */
  expires: string;
  filters: Filter[];
  origins: string[];
  /** True if the link also shows conversions, and what stands behind its views. */
  goals: boolean;
  basis: boolean;
}

export interface SharedLink extends NewLink {
  id: string;
  /** Those of its sites that the person may read, and the number of all. */
  sites: string[];
  siteCount: number;
  /** Token or account that made the link. */
  maker?: string;
}

export interface Reply {
  links: SharedLink[];
  /** Id and path of a new link. */
  id?: string;
  path?: string;
}

/** Returns the links after a change. */
export function exchangeLinks(method: string, parameters: { site: string; id?: string }, link?: NewLink) {
  return exchange<Reply>("shared-links", method, parameters, link);
}
