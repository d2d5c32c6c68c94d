// Table of the sites: readers now, views, verdict, reason, conversions and top story.

import { type Entry, number } from "../../answers/answer";
import { type Series, atPace } from "../../answers/series";
import { Sparkline } from "../../parts/charts/sparkline";
import { linkTo } from "../../parts/link";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { useOrder } from "../../parts/lists/order";
import { SortHead } from "../../parts/lists/sort";
import type { ViewProps } from "../../parts/problems";
import { Trend } from "../../parts/trend";
import { UsualMark } from "../../parts/usual/mark";
import { reasonFilters, reasonText } from "../../parts/usual/reason";
import { type Scope, countOf, hasActive } from "../../queries";
import type { Address } from "../../state/address";
import { withoutSiteFilters } from "../../state/groups";
import { exact } from "../../text/format";
import { READING_NOW, measureTitle } from "../../text/measures";
import { valueName } from "../../text/names";
import { sparkLabel } from "../traffic/url-table";
import type { SiteDetails } from "./queries";
import "./sites.css";

export interface SiteRow extends SiteDetails {
  site: string;
  views: number;
  /** Undefined if the range has no imported days. */
  importedViews: number | undefined;
  line: Series | undefined;
  /** Views of the range and of the earlier period. They stand in for a missing usual. */
  compared: Entry | undefined;
}

interface Props extends Pick<ViewProps, "address" | "navigate"> {
  rows: SiteRow[];
  scope: Scope;
}

export function SiteTable({ rows, scope, address, navigate }: Props) {
  const count = countOf(scope);
  const { sorted, head } = useOrder(
    rows,
    {
      name: ({ site }) => site,
      readers: ({ readers }) => readers,
      views: ({ views }) => views,
      change: (row) => changeOf(row, count),
      conversions: ({ conversions }) => conversions,
    },
    "views",
  );
  const hasGoals = rows.some(({ conversions }) => conversions !== null);

  function linkInto(site: string, change: Partial<Address>) {
    const where = { ...withoutSiteFilters([], address.where).where, ...change.where };
    return linkTo(address, { site, view: "traffic", all: false, search: "", ...change, where }, navigate);
  }

  return (
    <section class="panel table-scroll" aria-label="Sites">
      <table class="data sites" {...useArrowKeys()}>
        <thead>
          <tr>
            <SortHead title="Site" {...head("name")} />
            {hasActive(scope) && <SortHead title={READING_NOW} {...head("readers")} />}
            <SortHead title={scope.audience === "bots" ? "Requests" : measureTitle(count)} {...head("views")} />
            <th scope="col" class="wide-only">
              <span class="hidden">Over time</span>
            </th>
            <SortHead
              title="Change"
              hint="Against the usual, or else the earlier period"
              class="late"
              {...head("change")}
            />
            {hasGoals && <SortHead title="Conversions" hint="Of each site's first goal" {...head("conversions")} />}
            <th scope="col" class="name">
              Top story, and the reason for a change
            </th>
          </tr>
        </thead>
        <tbody>
          {sorted.map(
            ({ site, readers, views, importedViews, line, standing, compared, conversions, story, reason }) => (
              <tr key={site} data-testid="site-row" data-site={site}>
                <th scope="row">
                  <a {...linkInto(site, {})}>{site}</a>
                </th>
                {hasActive(scope) && <td data-testid="readers">{exact(readers)}</td>}
                <td class="number" data-testid="views">
                  {exact(views)}
                  {importedViews !== undefined && <span class="muted">, {exact(importedViews)} imported</span>}
                </td>
                <td class="wide-only">
                  {line && <Sparkline values={atPace(line)} running={line.running} label={sparkLabel(line, count)} />}
                </td>
                <td>
                  {standing ? (
                    <UsualMark standing={standing} />
                  ) : (
                    compared && (
                      <Trend
                        now={number(compared[count])}
                        then={number(compared[`versus.${count}`])}
                        versusLabel={scope.range.versusLabel}
                        measure={count}
                        isLong
                      />
                    )
                  )}
                </td>
                {hasGoals && <td data-testid="conversions">{exact(conversions)}</td>}
                <td class="name">
                  {story && (
                    <a class="top-story" data-testid="top-story" {...linkInto(site, { view: "url", url: story.url })}>
                      <bdi>{story.title || valueName("url", story.url)}</bdi>
                    </a>
                  )}
                  {reason && (
                    <a class="reason" data-testid="reason" {...linkInto(site, { where: reasonFilters(reason) })}>
                      {reasonText(reason)}.
                    </a>
                  )}
                </td>
              </tr>
            ),
          )}
        </tbody>
      </table>
    </section>
  );
}

/** Returns the factor by which the views have grown. */
function changeOf({ standing, compared }: SiteRow, count: string): number | null {
  const [now, then] = standing
    ? [standing.value, standing.median]
    : [number(compared?.[count]), number(compared?.[`versus.${count}`])];
  return now === null || !then ? null : now / then;
}
