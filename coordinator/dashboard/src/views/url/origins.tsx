// Card with the places from which readers reached a page: other pages of the site, and sources outside it.
//
// The sources of visits cannot tell this. A reader who types the site's name and clicks a headline is "direct" there.

import { entries, figure, number, text } from "../../answers/answer";
import { Export } from "../../export/export";
import type { Answers, Queries } from "../../live";
import { Gap } from "../../parts/facts";
import { Icon } from "../../parts/icon";
import { linkTo } from "../../parts/link";
import { ValueIcon } from "../../parts/lists/value-icon";
import type { ViewProps } from "../../parts/problems";
import { MORE_VALUES, type Scope, TOP_VALUES, countOf, countQuery, withFilters } from "../../queries";
import { pageColumns } from "../../queries/pages";
import { withReturns } from "../../queries/returns";
import { exact, fixedShare } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { OTHER, valueName } from "../../text/names";
import { ORIGIN, rankedSources } from "../now/rows";
import type { usePanels } from "../traffic/cards";
import { hasSeveral } from "../../state/groups";

export const PREVIOUS = "previous_url";
const PANEL = "origins";
const TITLE = "Where readers come from";

export function originQueries(scope: Scope, opened: string): Queries {
  const { site, schema, audience } = scope;
  if (hasSeveral(site) || audience === "bots" || !schema.dimensions.includes(PREVIOUS)) return {};
  const whole = countQuery(scope);
  const sources = { ...whole, groupBy: ORIGIN.filter((name) => schema.dimensions.includes(name)), limit: MORE_VALUES };
  // One row is that of the arrivals, and one more tells if the list goes on.
  const limit = opened === PANEL ? MORE_VALUES : TOP_VALUES + 2;
  return {
    previousPages: { ...whole, groupBy: pageColumns(scope, ["title"], PREVIOUS), limit },
    arrivals: withFilters(withReturns(sources, schema), { dimension: PREVIOUS, in: [""] }),
  };
}

function readOrigins({ previousPages, arrivals }: Answers, count: string) {
  const pages = entries(previousPages)
    .filter((row) => row[PREVIOUS])
    .map((row) => {
      const value = text(row, PREVIOUS);
      const name = value === "/" ? "Homepage" : text(row, `${PREVIOUS}.title`) || valueName(PREVIOUS, value);
      return { isPage: value !== OTHER, value, name, views: number(row[count]) ?? 0 };
    });
  const sources = rankedSources(entries(arrivals), count).map(([value, views]) => ({
    isPage: false,
    value,
    name: valueName("source", value),
    views,
  }));
  return [...pages, ...sources].filter(({ views }) => views > 0).sort((a, b) => b.views - a.views);
}

interface Props extends Pick<ViewProps, "address" | "navigate"> {
  settings: ReturnType<typeof usePanels>;
  answers: Answers;
}

export function Origins({ settings: { scope, opened, setOpened }, answers, address, navigate }: Props) {
  const count = countOf(scope);
  const origins = readOrigins(answers, count);
  const total = figure(answers["totals"], count);
  const isOpened = opened === PANEL;
  const shown = origins.slice(0, isOpened ? MORE_VALUES : TOP_VALUES);
  return (
    <section class="panel origins" aria-label={TITLE} data-testid="origins">
      <div class="panel-head">
        <h2>{TITLE}</h2>
        {(isOpened || origins.length === shown.length) && (
          <Export
            name={TITLE}
            scope={scope}
            rows={() => shown.map(({ name, views }) => ({ came_from: name, [count]: views }))}
          />
        )}
      </div>
      <Gap answer={answers["previousPages"]} />
      <ul class={isOpened ? "entries opened" : "entries"}>
        <li class="entries-head">
          <span>Just before this page</span>
          <span>{measureTitle(count)}</span>
        </li>
        {shown.map(({ isPage, value, name, views }, at) => (
          <li key={at} class="entry" title={name} data-testid="origin">
            <span class="entry-bar" style={{ width: `${(100 * views) / (origins[0]?.views ?? 1)}%` }} />
            {isPage ? <Icon name={value === "/" ? "home" : "link"} /> : <ValueIcon dimension="source" value={value} />}
            <bdi class="entry-name">{isPage ? <a {...linkTo(address, { url: value }, navigate)}>{name}</a> : name}</bdi>
            <span>{exact(views)}</span>
            <span class="entry-share">{fixedShare(total && Math.min(1, views / total))}</span>
          </li>
        ))}
      </ul>
      {origins.length > TOP_VALUES && (
        <div class="panel-foot">
          <button
            type="button"
            class="small-button"
            aria-expanded={isOpened}
            onClick={() => setOpened(isOpened ? "" : PANEL)}
          >
            {isOpened ? "Show less" : "Show more"}
          </button>
        </div>
      )}
    </section>
  );
}
