// Card of the stories that are read at this moment.

import { Export } from "../../export/export";
import type { Answers } from "../../live";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { Gap } from "../../parts/facts";
import { Icon, IconButton } from "../../parts/icon";
import { linkTo } from "../../parts/link";
import { useOrder } from "../../parts/lists/order";
import type { ViewProps } from "../../parts/problems";
import { SortHead } from "../../parts/lists/sort";
import { StoryName } from "../../parts/lists/story-name";
import { Tabs } from "../../parts/tabs";
import { ValueIcon } from "../../parts/lists/value-icon";
import { usualProblem } from "../../queries/usual";
import { entries, figure } from "../../answers/answer";
import { withPanel } from "../../state/address";
import { readingMeasure } from "../../state/schema";
import { NONE, duration, exact } from "../../text/format";
import { READING_HINT, READING_NOW, READING_TIME, measureTitle } from "../../text/measures";
import { valueName } from "../../text/names";
import { type Scope, countOf } from "../../queries";
import { openSearch } from "../../frame/search";
import { UsualMark, VERDICTS } from "../../parts/usual/mark";
import { type PageNow, pagesNow, rankedSources } from "./rows";

/** Name of the choice in the address. */
const PANEL = "now.pages";
const ROWS = 15;
const LISTS = [
  ["stories", "Stories"],
  ["pages", "All pages"],
] as const;
const RANKS = { better: 2, usual: 1, weaker: 0, unclear: null };

interface Props extends Pick<ViewProps, "address" | "navigate"> {
  answers: Answers;
  scope: Scope;
}

export function Stories({ answers, scope, address, navigate }: Props) {
  const count = countOf(scope);
  const pages = pagesNow(answers, scope);
  const stories = pages.filter(({ published }) => published !== undefined);
  const list = stories.length === 0 || address.panels[PANEL] === "pages" ? "pages" : "stories";
  const first = (list === "pages" ? pages : stories).slice(0, ROWS);
  const listed = first.reduce((sum, { readers }) => sum + readers, 0);
  const rows = first.filter(({ readers }) => readers > 0 || listed === 0);
  const elsewhere = listed && (figure(answers["active"], readingMeasure(scope.schema)) ?? 0) - listed;
  const earlier = first.slice(rows.length, ROWS - 2);
  // The top stories of a large site may all be direct, so the column depends on all its visits.
  const hasSources =
    rankedSources(entries(answers["origins"]), count).some(([source]) => source) ||
    first.some(({ isFromHomepage }) => isFromHomepage);
  const table = { title: list === "pages" ? "Page" : "Story", count, hasSources, address, navigate };
  const problem = usualProblem(answers["verdicts"]);
  return (
    <section class="panel now-stories" aria-label="Read now" data-testid="stories">
      <div class="panel-head">
        {stories.length === 0 ? (
          <h2>Pages</h2>
        ) : (
          <Tabs options={LISTS} value={list} onChoose={(name) => navigate(withPanel(PANEL, name))} />
        )}
        <IconButton name="search" label="Find a page" onClick={() => void openSearch(navigate)} />
        {rows.length > 0 && (
          <Export name="Read now" scope={scope} rows={() => [...rows, ...earlier].map((row) => savedRow(row, count))} />
        )}
      </div>
      <Gap answer={answers["viewed"]} />
      {problem !== undefined && <p class="gap">{problem}, so stories have no verdict.</p>}
      {answers["viewed"]?.facts?.complete && rows.length === 0 && (
        <p class="nothing">
          Nothing was read in the last half hour.{" "}
          <a {...linkTo(address, { view: "traffic", range: "30d" }, navigate)}>See the last 30 days</a>
        </p>
      )}
      {rows.length > 0 && <Table rows={rows} {...table} />}
      {elsewhere > 0 && (
        <p class="elsewhere" data-testid="elsewhere">
          <b>{exact(elsewhere)}</b> on other pages
        </p>
      )}
      {earlier.length > 0 && (
        <>
          <h3>Earlier in the last half hour</h3>
          <Table rows={earlier} {...table} />
        </>
      )}
      <p class="panel-foot">
        <a class="small-button" {...linkTo(address, { view: "traffic", range: "today", all: true }, navigate)}>
          All pages of today, with addresses and load times
        </a>
      </p>
    </section>
  );
}

function sourceName({ source, isFromHomepage }: PageNow): string | undefined {
  if (isFromHomepage) return "Homepage";
  return source === undefined ? undefined : valueName("source", source);
}

function savedRow(row: PageNow, count: string) {
  const { title, site, url, authors, readers, views, readingMs, standing } = row;
  const verdict = standing ? VERDICTS[standing.verdict] : "";
  return {
    headline: title,
    url: site + url,
    authors: authors.join(", "),
    readers_now: readers,
    [count]: views,
    main_source: sourceName(row) ?? "",
    reading_time_ms: readingMs,
    verdict,
  };
}

function Table({
  rows,
  title,
  count,
  hasSources,
  address,
  navigate,
}: { rows: PageNow[]; title: string; count: string; hasSources: boolean } & Pick<Props, "address" | "navigate">) {
  const size = rows.some(({ readers }) => readers > 0) ? "readers" : "views";
  const { sorted, head } = useOrder(
    rows,
    {
      size: (row) => row[size],
      story: (row) => (title === "Story" ? row.published : row.title || row.url),
      source: sourceName,
      time: (row) => row.readingMs,
      verdict: (row) => row.standing && RANKS[row.standing.verdict],
    },
    "size",
  );
  const most = rows[0]?.[size] || 1;
  const hasTimes = rows.some(({ readingMs }) => readingMs);
  const hasVerdicts = rows.some(({ published }) => published !== undefined);
  return (
    <table class="data stories" {...useArrowKeys()}>
      <thead>
        <tr>
          {size === "readers" ? (
            <SortHead title={READING_NOW} hint={READING_HINT} {...head("size")} />
          ) : (
            <SortHead title={measureTitle(count)} hint="In the last half hour" {...head("size")} />
          )}
          <SortHead
            title={title}
            hint={title === "Story" ? "Sorts by age" : undefined}
            class="name"
            {...head("story")}
          />
          {hasSources && (
            <SortHead
              title="Main source"
              hint="Where most visits to it came from, in the last half hour"
              class="source"
              {...head("source")}
            />
          )}
          {hasTimes && <SortHead title={READING_TIME} hint="Per view in the last half hour" {...head("time")} />}
          {hasVerdicts && (
            <SortHead
              title="Against usual"
              class="late"
              hint="Views since publication, beside those of other stories at the same age"
              {...head("verdict")}
            />
          )}
        </tr>
      </thead>
      <tbody>
        {sorted.map((row) => (
          <tr key={row.site + row.url} data-testid="story" data-url={row.url}>
            <td class="size" data-testid="story-readers" style={{ "--part": row[size] / most }}>
              {exact(row[size])}
            </td>
            <th scope="row" class="name">
              <StoryName page={row} address={address} navigate={navigate} />
            </th>
            {hasSources && (
              <td class="source">
                <span class="with-icon">
                  {row.isFromHomepage ? (
                    <Icon name="home" />
                  ) : (
                    row.source !== undefined && <ValueIcon dimension="source" value={row.source} />
                  )}
                  <bdi>{sourceName(row) ?? NONE}</bdi>
                </span>
              </td>
            )}
            {hasTimes && <td class={row.readingMs ? "" : "wide-only"}>{duration(row.readingMs)}</td>}
            {hasVerdicts && (
              <td>
                {row.isOlder ? (
                  <span class="mark" data-tone="plain" title="Its own view has the verdict of its first two days">
                    Older story
                  </span>
                ) : row.standing ? (
                  <UsualMark standing={row.standing} isShort />
                ) : (
                  <span class="mark wide-only" data-tone="plain">
                    {NONE}
                  </span>
                )}
              </td>
            )}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
