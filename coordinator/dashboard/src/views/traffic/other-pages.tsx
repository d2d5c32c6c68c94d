// Pages that match a search, but were not read in the time range of the view.

import { useEffect, useState } from "preact/hooks";
import { type Entry, entries } from "../../answers/answer";
import { NO_PAGE } from "../../answers/imported";
import { client } from "../../live";
import { answerOf } from "../../live/change";
import { linkTo } from "../../parts/link";
import type { ViewProps } from "../../parts/problems";
import { type Scope, countOf, pagesQuery } from "../../queries";
import { fitsImports } from "../../queries/imported";
import { type Page, keyOf, pageOf, readTitle } from "../../queries/pages";
import type { Address } from "../../state/address";
import { rangeOf, todayOf } from "../../state/ranges";
import { IMPORTED_VIEWS } from "../../state/schema";
import { readableUrl } from "../../text/names";
import { addressFilter, headlineFilters } from "./search";

/** The short range answers most searches quickly, and suits the chart of a recent story. */
const RANGES = ["30d", "2y"];
/** Long ranges are expensive, so they wait until the typing has ended. */
const PAUSE_MS = 400;
const TIMEOUT_MS = 20_000;
const MAX_PAGES = 20;

interface OtherPage extends Page {
  title: string | undefined;
  /** Name of a range in which the page was read. */
  range: string;
}

interface OtherPages {
  pages: OtherPage[];
  state: "searching" | "done" | "incomplete";
}

const SEARCHING: OtherPages = { pages: [], state: "searching" };

async function findPages(scope: Scope, search: string, signal: AbortSignal) {
  const count = countOf(scope);
  const measures = fitsImports(scope) ? [count, IMPORTED_VIEWS] : [count];
  const { filters = [], ...query } = pagesQuery(scope, measures, MAX_PAGES, count);
  const conditions = [headlineFilters(scope, search), [addressFilter(scope, search)]].filter((own) => own.length > 0);
  const replies = await Promise.all(
    conditions.map((own) =>
      client
        .query(
          { ...query, filters: [...filters, ...own].map(({ rowsOf: _, ...filter }) => filter) },
          { signal, timeoutMs: TIMEOUT_MS },
        )
        .then(answerOf, () => undefined),
    ),
  );
  return {
    rows: replies
      .flatMap((answer) => entries(answer))
      .filter((row) => row[count] || (row[IMPORTED_VIEWS] && row["url"] !== NO_PAGE)),
    isComplete: replies.every((answer) => answer?.facts?.complete),
  };
}

/** Searches the history of the site once, and returns the pages that `listed` lacks. */
export function useOtherPages(scope: Scope, search: string, listed: Entry[]): OtherPages {
  const key = JSON.stringify([scope.site, scope.where, scope.audience, search]);
  const [result, setResult] = useState({ key, ...SEARCHING });
  useEffect(() => {
    const stop = new AbortController();
    async function run() {
      const pages = new Map<string, OtherPage>();
      for (const range of RANGES) {
        const during = { ...scope, range: rangeOf(range, todayOf(Date.now() / 1_000)) };
        const { rows, isComplete } = await findPages(during, search, stop.signal);
        if (stop.signal.aborted) return;
        for (const row of rows)
          if (!pages.has(keyOf(row))) pages.set(keyOf(row), { ...pageOf(row), title: readTitle(row), range });
        const state = range !== RANGES.at(-1) ? "searching" : isComplete ? "done" : "incomplete";
        setResult({ key, pages: [...pages.values()], state });
      }
    }
    const timer = search.trim() === "" ? undefined : setTimeout(run, PAUSE_MS);
    return () => {
      clearTimeout(timer);
      stop.abort();
    };
  }, [key]);
  const { pages, state } = result.key === key ? result : SEARCHING;
  const shown = new Set(pages.length > 0 ? listed.map(keyOf) : []);
  return { pages: pages.filter(({ site, url }) => !shown.has(site + url)).slice(0, MAX_PAGES), state };
}

/** Returns the change of the address that opens a page, in its own range if it has one. */
export function pageAddress({ site, url, range }: Page & { range?: string }): Partial<Address> {
  return { view: "url", url, ...(site !== "" && { site }), ...(range && { range }) };
}

interface Props extends OtherPages, Pick<ViewProps, "address" | "navigate"> {
  /** True if the time range has no match either. */
  isAlone: boolean;
}

export function OtherPageList({ pages, state, isAlone, address, navigate }: Props) {
  const status = {
    searching: "Searching the last two years …",
    incomplete: "A part of the last two years could not be searched. Try again later.",
    done: isAlone && pages.length === 0 ? "The last two years have no such page either." : "",
  }[state];
  return (
    <div class="other-pages" data-testid="other-pages">
      {pages.length > 0 && (
        <>
          <h3>Read at other times</h3>
          <ul>
            {pages.map((page) => (
              <li key={page.site + page.url}>
                <a {...linkTo(address, pageAddress(page), navigate)}>
                  <bdi>{page.title}</bdi> <bdi class="muted">{page.site + readableUrl(page.url)}</bdi>
                </a>
              </li>
            ))}
          </ul>
        </>
      )}
      <p class="muted" role="status">
        {status}
      </p>
    </div>
  );
}
