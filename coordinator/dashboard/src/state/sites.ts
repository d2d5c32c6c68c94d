// The sites that people choose from, and the dimensions that only the events of a site have.

import { useEffect, useState } from "preact/hooks";
import { askOnce } from "../live";
import { requestList } from "../live/site-list";
import { type Schema, mainMeasure } from "./schema";
import { useSharedLink } from "./shared-link";
import { hasSeveral } from "./groups";

const OF_LOAD_TEST = /^site-\d+\.[a-z\d-]+\.example$/;
const TIMEOUT_MS = 3_000;

/** Leaves out the sites of `tidemark loadgen`, unless there are no others. */
export function listedSites(sites: readonly string[]): readonly string[] {
  const real = sites.filter((site) => !OF_LOAD_TEST.test(site));
  return real.length > 0 ? real : sites;
}

/** Returns the site with the most views in 24 hours, or the first one if there is no answer. Empty meanwhile. */
export function useBusiestSite(sites: readonly string[], schema: Schema | undefined): string {
  const [busiest, setBusiest] = useState("");
  const [first = ""] = sites;
  useEffect(() => {
    if (sites.length < 2 || !schema) return;
    const day = { site: "*", from: "-24h", groupBy: ["site"], limit: 10_000, measures: [mainMeasure(schema)] };
    void askOnce({ day }, TIMEOUT_MS)
      .then((answers) => answers["day"]?.rows ?? [])
      .catch(() => [])
      .then((rows) => {
        const ranked = rows.sort((a, b) => Number(b[1]) - Number(a[1])).map(([site]) => String(site));
        setBusiest(ranked.find((site) => sites.includes(site)) ?? first);
      });
  }, [sites.join(), schema]);
  return sites.length === 1 ? first : busiest;
}

/** Returns names like `more.plan`, and a function that loads them. They take a scan, so a menu asks when it opens. */
export function useAdHocDimensions(site: string): [string[], () => void] {
  const [loaded, setLoaded] = useState({ site, names: [] as string[] });
  const isShared = useSharedLink() !== undefined;
  function load() {
    if (isShared || hasSeveral(site)) return;
    // After a failure the menu has the dimensions of the schema, and asks again the next time.
    requestList<string>("dimensions", "GET", { site }).then(
      (names) => setLoaded({ site, names }),
      () => undefined,
    );
  }
  return [loaded.site === site ? loaded.names : [], load];
}
