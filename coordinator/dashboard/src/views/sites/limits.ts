// Limits of the queries of Sites. Each query ranks the sites by itself, so equal limits would cut different sites.

import { ALL_URLS, withFilters } from "../../queries";
import type { Query } from "../../live";

/** Maximum number of sites in the totals, which decide the rows. */
export const MAX_SITES = 300;
/** Limit of the other queries with one row a site. */
export const ALL_SITES = ALL_URLS;

/** Restricts a query to the sites of the totals. */
export function forSitesInTotals(query: Query): Query {
  return withFilters({ ...query, limit: MAX_SITES }, { dimension: "site", rowsOf: { query: "totals" } });
}
