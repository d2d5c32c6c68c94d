// Tells a site with stories from one without, so that a shop does not get the screens of a newspaper.
//
// A site has no stories if none of its events of the last 30 days names a time of publication or a last story. An author
// is no such sign: many themes name the shop itself on each page. The last half hour settles this for a busy newspaper,
// and the last day for a quiet one, so neither pays for the 30 days.

import { type Answer, askOnce } from "../live";
import { type Schema, mainMeasure } from "./schema";
import { hasSeveral } from "./groups";

/** A site with `bylines` has no stories, but pages by several authors. */
export type SiteKind = "stories" | "bylines" | "plain";

/** The summary mail has the same signs, in `summary/goal.rs` of the alerts. */
const SIGNS = ["published_at", "visit_story"];
/** The first view waits for these answers. */
const TIMEOUT_MS = 2_000;

/** At most one of three rows is without a value. */
function valuesQuery(site: string, schema: Schema, from: string, groupBy: string[]) {
  return { site, from, groupBy, measures: [mainMeasure(schema)], limit: 3 };
}

export function recentStoriesQuery(site: string, schema: Schema) {
  const signs = SIGNS.filter((sign) => !hasSeveral(site) && schema.dimensions.includes(sign));
  return valuesQuery(site, schema, "-30m", signs.slice(0, 1));
}

function countValues(answer: Answer | undefined): number {
  return answer?.rows.filter(([value]) => typeof value === "string" && value !== "").length ?? 0;
}

/** Returns undefined if it is not known. A count by a filter reads no texts, so it costs far less than a list. */
async function hasSign(site: string, schema: Schema, from: string, signs: string[]): Promise<boolean | undefined> {
  const count = (dimension: string) => ({
    ...valuesQuery(site, schema, from, []),
    filters: [{ dimension, notIn: [""] }],
  });
  const counts = Object.fromEntries(signs.map((sign) => [sign, count(sign)]));
  const answers = await askOnce(counts, TIMEOUT_MS).catch(() => undefined);
  if (signs.some((sign) => answers?.[sign]?.rows.length)) return true;
  return signs.every((sign) => answers?.[sign]?.facts?.complete) ? false : undefined;
}

/** Returns undefined if the kind is not known. A `known` one changes only with the site's first story. */
export async function findSiteKind(
  site: string,
  schema: Schema,
  recent: Answer,
  known: SiteKind | undefined,
): Promise<SiteKind | undefined> {
  if (hasSeveral(site) || countValues(recent) > 0) return "stories";
  const signs = SIGNS.filter((sign) => schema.dimensions.includes(sign));
  if (known || signs.length === 0 || !recent.facts?.complete) return known;
  for (const from of ["-24h", "-30d"]) {
    const found = await hasSign(site, schema, from, signs);
    if (found !== false) return found && "stories";
  }
  const month = valuesQuery(site, schema, "-30d", schema.dimensions.includes("author") ? ["author"] : []);
  const authors = (await askOnce({ month }, TIMEOUT_MS).catch(() => undefined))?.["month"];
  if (countValues(authors) > 1) return "bylines";
  return authors?.facts?.complete && authors.rows.length > 0 ? "plain" : undefined;
}
