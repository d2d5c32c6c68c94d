// Board view: the current numbers of a site, for a large screen on a wall.

import { useEffect } from "preact/hooks";
import type { Queries } from "../../live";
import { useScreen } from "../../parts/screen";
import { LAST_MINUTES, type Scope, countOf, countQuery, hasActive, readingQuery } from "../../queries";
import { readingMeasure } from "../../state/schema";
import { pageColumns, readTitle } from "../../queries/pages";
import { useScope } from "../../queries/scope";
import { entries, figure, number, sum, text } from "../../answers/answer";
import { FilterChips } from "../../frame/filter-chips";
import { clock, exact, fine, wordsAfter } from "../../text/format";
import { READING_NOW, measureTitle } from "../../text/measures";
import { valueName } from "../../text/names";
import { useNow, useToday } from "../../state/hooks";
import { Problems, type ViewProps } from "../../parts/problems";
import { toggleFilter } from "../../state/address";
import { minutesQuery, perMinute, recentMinutes } from "../now/minutes";
import { withReturns } from "../../queries/returns";
import { ORIGIN, rankedSources } from "../now/rows";
import { DayPanel, dayQueries } from "../../parts/usual/day-panel";
import { Corrected, ReadersGap } from "../../parts/facts";
import { sitesTitle } from "../../state/groups";

const PAGES = 8;
const SOURCES = 4;
/** Height of the chart, and of its texts, in relation to the screen. */
const CHART_SHARE = 0.25;
const TEXT_SHARE = 0.017;

function queriesOf(scope: Scope, date: string): Queries {
  const { dimensions } = scope.schema;
  const now = { ...countQuery(scope), ...LAST_MINUTES };
  const pages = { ...now, groupBy: pageColumns(scope, ["title"]), limit: PAGES };
  const queries: Queries = { minutes: minutesQuery(scope), pages, ...dayQueries(scope, date) };
  if (hasActive(scope)) {
    queries["active"] = readingQuery(scope);
    queries["activePages"] = { ...pages, ...readingQuery(scope) };
  }
  if (dimensions.includes("source"))
    queries["sources"] = withReturns(
      { ...countQuery(scope), groupBy: ORIGIN.filter((name) => dimensions.includes(name)) },
      scope.schema,
    );
  return queries;
}

export function BoardView(props: ViewProps) {
  const { address, schema, navigate } = props;
  const { site, where } = address;
  const scope = useScope({ ...address, range: "30m", audience: "people", measure: "" }, schema);
  const { date } = useToday();
  const screen = useScreen(props, { scope }, queriesOf(scope, date));
  useLeaving(() => navigate({ view: "now" }));
  const now = useNow();
  const { active, minutes, pages, activePages, sources, day, siteDay } = screen.answers;
  const count = countOf(scope);
  const title = measureTitle(count);
  const reading = readingMeasure(schema);
  // Events may have no visitors.
  const hasReaders = Boolean(figure(activePages, reading));
  const rate = fine(minutes && perMinute(recentMinutes(minutes, count, now)));
  const visitors = active ? exact(figure(active, reading) ?? 0) : "–";
  const elsewhere = (figure(active, reading) ?? 0) - sum(entries(activePages), reading);
  return (
    <div class="board" data-testid="board">
      <header class="board-head">
        <h1>{sitesTitle(site)}</h1>
        {Object.keys(where).length > 0 && (
          <div class="board-filters" data-testid="board-filters">
            Only
            <FilterChips
              where={where}
              onToggle={(dimension, value) => navigate({ where: toggleFilter(where, dimension, value) })}
              onClear={() => navigate({ where: {} })}
            />
          </div>
        )}
        <Corrected answers={screen.reported} />
        <time>{clock(now)}</time>
        <button type="button" class="quiet-button" onClick={() => navigate({ view: "now" })}>
          Leave the board
        </button>
      </header>
      <Problems {...screen} />
      <section class="board-now" aria-label="Now">
        {hasActive(scope) && (
          <p class="board-big">
            <b data-testid="active">{visitors}</b> {READING_NOW.toLowerCase()} <ReadersGap answer={active} />
          </p>
        )}
        <p class="board-small">
          <b>{rate}</b> {wordsAfter(rate, title.toLowerCase())} per minute
        </p>
      </section>
      <section class="board-pages" aria-label="Pages">
        <h2>{hasReaders ? READING_NOW : `${title} of the last minutes`}</h2>
        <Bars
          rows={entries(hasReaders ? activePages : pages).map((row) => [
            readTitle(row) ?? text(row, "site") + valueName("url", text(row, "url")),
            number(row[hasReaders ? reading : count]) ?? 0,
          ])}
        />
        {elsewhere > 0 && <p class="nothing">{exact(elsewhere)} on other pages</p>}
      </section>
      <DayPanel
        day={day}
        siteDay={siteDay}
        scope={scope}
        date={date}
        size={{
          height: Math.round(Math.max(150, innerHeight * CHART_SHARE)),
          textPixels: Math.round(Math.max(11, innerHeight * TEXT_SHARE)),
        }}
      />
      {sources && (
        <section class="board-sources" aria-label="Sources">
          <h2>{title} by source, last 30 minutes</h2>
          <Bars
            rows={rankedSources(entries(sources), count)
              .slice(0, SOURCES)
              .map(([source, views]) => [valueName("source", source), views])}
          />
        </section>
      )}
    </div>
  );
}

function Bars({ rows: all }: { rows: [name: string, value: number][] }) {
  // Pages whose readers have left, or that only bots requested, have rows too.
  const rows = all.filter(([, value]) => value > 0);
  const most = Math.max(1, ...rows.map(([, value]) => value));
  if (rows.length === 0) return <p class="nothing">Nothing yet.</p>;
  return (
    <ol class="board-bars">
      {rows.map(([name, value]) => (
        <li key={name}>
          <span class="entry-bar" style={{ width: `${(100 * value) / most}%` }} />
          <span class="entry-name">
            <bdi>{name}</bdi>
          </span>
          <b>{exact(value)}</b>
        </li>
      ))}
    </ol>
  );
}

/** Calls `leave` on Escape and at the end of the full screen, and ends the full screen when the view closes. */
function useLeaving(leave: () => void): void {
  useEffect(() => {
    const pressed = (event: KeyboardEvent) => event.key === "Escape" && leave();
    const changed = () => document.fullscreenElement === null && leave();
    addEventListener("keydown", pressed);
    document.addEventListener("fullscreenchange", changed);
    return () => {
      removeEventListener("keydown", pressed);
      document.removeEventListener("fullscreenchange", changed);
      if (document.fullscreenElement) void document.exitFullscreen();
    };
  }, []);
}
