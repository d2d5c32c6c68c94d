// Headline tests of a site. The coordinator judges them, so the page polls their state.

import { useEffect, useState } from "preact/hooks";
import { poll } from "../live/poll";
import { exchange } from "../live/site-list";
import { IS_SHARED_PAGE } from "../live/token";
import { hasSeveral } from "./groups";
import { useChangeCount } from "./settings";

const PATH = "headline-tests";
const POLL_MS = 5_000;

export interface TestedHeadline {
  text: string;
  /** Value of `visit_headline`. */
  label: string;
  /** Percentages: of being the best, and of the readers who get it now. */
  chance: number;
  share: number;
}

export interface HeadlineTest {
  id: string;
  number: number;
  url: string;
  started: string;
  ended?: string;
  outcome: "running" | "winner" | "noDifference" | "stopped";
  winner?: number;
  shownUntil?: string;
  /** The first one is the story's own. */
  headlines: TestedHeadline[];
}

type Reply = { tests: HeadlineTest[] };

/** Returns the tests of a site, the newest first. A shared link and a group have none. */
export function useHeadlineTests(site: string): HeadlineTest[] {
  const [loaded, setLoaded] = useState<{ site: string } & Reply>();
  const changes = useChangeCount();
  useEffect(() => {
    if (IS_SHARED_PAGE || hasSeveral(site)) return undefined;
    return poll(
      async (stopped) => {
        // The view tells if the server is away.
        const reply = await exchange<Reply>(PATH, "GET", { site }).catch(() => undefined);
        if (reply && !stopped.aborted) setLoaded({ site, ...reply });
        return POLL_MS;
      },
      { onlyVisible: true },
    );
  }, [site, changes]);
  return loaded?.site === site ? loaded.tests : [];
}

export function startTest(site: string, test: { url: string; title: string; headlines: string[] }): Promise<Reply> {
  return exchange(PATH, "POST", { site }, test);
}

export function endTest(site: string, { id }: HeadlineTest): Promise<Reply> {
  return exchange(PATH, "DELETE", { site, id });
}
