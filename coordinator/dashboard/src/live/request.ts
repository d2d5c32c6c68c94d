// Queries of a view, and the request that carries them.
//
// Views know queries by their names, and the coordinator by their positions.

export interface Filter {
  dimension: string;
  in?: string[];
  notIn?: string[];
  prefix?: string;
  suffix?: string;
  contains?: string;
  containsAnyCase?: string;
  part?: string;
  /** Selects the values that an earlier query lists. */
  rowsOf?: { query: string; first?: number };
}

export interface Query {
  site: string;
  from?: string;
  to?: string;
  granularity?: string;
  measures: string[];
  groupBy?: string[];
  filters?: Filter[];
  orderBy?: string;
  limit?: number;
  limitPerSite?: number;
  versus?: string;
  fill?: boolean;
  /** Interval of updates, if it is not that of the view. */
  everyMs?: number;
  /** Earlier query. This one has rows only if that one finds events, but no values of its group. */
  fallbackFor?: string | undefined;
  /** True if the view shows its other numbers first, and keeps room for these. */
  isLate?: boolean;
  /** True if the view is complete without these numbers. Their own place tells about a lasting gap. */
  isOptional?: boolean;
}

export type Queries = Record<string, Query>;

/** Returns the subscriptions of a request. Each has a key that changes whenever its answer gets another meaning. */
export function toSubscriptions(queries: Queries, everyMs = 0) {
  const names = Object.keys(queries);
  const keys: Record<string, string> = {};
  return Object.entries(queries).map(([name, query]) => {
    const { filters = [], fallbackFor } = query;
    const sources = [fallbackFor, ...filters.map(({ rowsOf }) => rowsOf?.query)];
    keys[name] = name + JSON.stringify(query) + sources.map((source) => source && keys[source]).join("");
    const numbered = filters.map(({ rowsOf, ...filter }) =>
      rowsOf ? { ...filter, rowsOf: { ...rowsOf, query: names.indexOf(rowsOf.query) } } : filter,
    );
    return {
      name,
      key: keys[name],
      query: { ...query, filters: numbered },
      everyMs: query.everyMs ?? everyMs,
      ...(fallbackFor !== undefined && { fallbackFor: names.indexOf(fallbackFor) }),
    };
  });
}

export type Subscriptions = ReturnType<typeof toSubscriptions>;
