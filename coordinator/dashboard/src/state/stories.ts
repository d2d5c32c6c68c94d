// Tells a site with stories from one without, so that a shop does not get the screens of a newspaper.
//
// A site has no stories if none of its events of the last 30 days names a time of publication, an author or a last
// story. The last half hour settles this for a busy newspaper, which so never pays for the 30 days.

import { type Answer, askOnce } from "../live";
import { type Schema, mainMeasure } from "./schema";

const SIGNS = ["published_at", "author", "visit_story"];
/** The first view waits for this answer. */
const TIMEOUT_MS = 2_000;

function knownSigns({ dimensions }: Schema): string[] {
  return SIGNS.filter((sign) => dimensions.includes(sign));
}

/** One of two rows has a value. */
function signQuery(site: string, schema: Schema, from: string, groupBy: string[]) {
  return { site, from, groupBy, measures: [mainMeasure(schema)], limit: 2 };
}

export function recentStoriesQuery(site: string, schema: Schema) {
  return signQuery(site, schema, "-30m", site === "*" ? [] : knownSigns(schema).slice(0, 1));
}

function hasSign(answer: Answer | undefined): boolean {
  return answer?.rows.some(([value]) => typeof value === "string" && value !== "") ?? false;
}

/** Returns true if a site has stories, and undefined if that is not known. */
export async function findStories(site: string, schema: Schema, recent: Answer): Promise<boolean | undefined> {
  const signs = knownSigns(schema);
  if (site === "*" || hasSign(recent)) return true;
  if (signs.length === 0 || !recent.facts?.complete) return undefined;
  const queries = Object.fromEntries(signs.map((sign) => [sign, signQuery(site, schema, "-30d", [sign])]));
  const answers = await askOnce(queries, TIMEOUT_MS).catch(() => undefined);
  if (signs.some((sign) => hasSign(answers?.[sign]))) return true;
  return signs.every((sign) => answers?.[sign]?.facts?.complete && answers[sign].rows.length > 0) ? false : undefined;
}
