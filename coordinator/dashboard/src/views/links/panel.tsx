// Panel of the links that readers of a page followed.

import type { ComponentChildren } from "preact";
import type { Answers, Queries } from "../../live";
import type { Scope } from "../../queries";
import { UrlName } from "../traffic/url-name";
import { entries } from "../../answers/answer";
import { Export, moreRows } from "../../export/export";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { SortHead } from "../../parts/lists/sort";
import { Gap } from "../../parts/facts";
import { NONE, exact, fixedShare } from "../../text/format";
import type { Address } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { useOrder } from "../../parts/lists/order";
import { CAPPED, type FollowedLink, followedLinks, isCapped, readerFilters } from "./queries";
import { TREND_LEGEND, explainTrend, trendSigns } from "./trends";
import "./links.css";

/** Further links have a row only if they have an arrow. */
const MAX_LINKS = 25;

const SORT_KEYS = {
  name: (row: FollowedLink) => row.title ?? row.url,
  clicks: (row: FollowedLink) => row.clicks,
  share: (row: FollowedLink) => row.share,
  trend: (row: FollowedLink) => trendSigns(row.trend).rank,
};

interface Props {
  title: string;
  /** Page with the links. */
  url: string;
  /** Range as the end of a sentence. */
  during: string;
  queries: Queries;
  answers: Answers;
  address: Address;
  scope: Scope;
  navigate: Navigate;
  /** Content above the list, and below it. */
  lead?: ComponentChildren;
  children?: ComponentChildren;
}

export function LinksPanel({ title, url, during, queries, answers, address, scope, navigate, lead, children }: Props) {
  const answer = answers["links.each"];
  const query = queries["links.each"];
  const links = followedLinks(url, answers).filter(({ trend }, rank) => rank < MAX_LINKS || trendSigns(trend).mark);
  const hasTrends = links.some(({ trend }) => trend);
  const { sorted, head } = useOrder(links, SORT_KEYS, "clicks");
  const arrowKeys = useArrowKeys();
  const most = links[0]?.clicks || 1;
  const { url: _, ...where } = scope.where;
  const isUnfiltered = Object.keys(readerFilters(where)).length < Object.keys(where).length;
  return (
    <section class="panel" aria-label={title} data-testid="links">
      <div class="panel-head">
        <h2>{title}</h2>
        {query && links.length > 0 && (
          <Export
            name={title}
            scope={scope}
            rows={() => entries(answer)}
            columns={["url", ...query.measures]}
            all={moreRows(answer, () => query)}
          />
        )}
      </div>
      {lead}
      <Gap answer={answer} />
      {isCapped(url, answer) && <p class="gap">{CAPPED}</p>}
      {isUnfiltered && <p class="nothing">Filters by source or content do not apply here.</p>}
      {answer?.facts?.complete && links.length === 0 && (
        <p class="nothing">No link to another page of the site was followed {during}.</p>
      )}
      <table class="data" {...arrowKeys} hidden={links.length === 0}>
        <thead>
          <tr>
            <SortHead title="Page" class="name" {...head("name")} />
            <SortHead title="Clicks" {...head("clicks")} />
            <SortHead
              title="Of visitors"
              class="link-share"
              hint="Share of this page's visitors who followed the link"
              {...head("share")}
            />
            {hasTrends && <SortHead title="Trend" {...head("trend")} />}
          </tr>
        </thead>
        <tbody>
          {sorted.map((link) => (
            <tr key={link.url} data-testid="link" data-url={link.url}>
              <th scope="row" class="name">
                <UrlName
                  page={{ site: "", url: link.url }}
                  title={link.title}
                  share={link.clicks / most}
                  address={address}
                  navigate={navigate}
                />
              </th>
              <td class="number">{exact(link.clicks)}</td>
              <td class="link-share">{fixedShare(link.share)}</td>
              {hasTrends && <TrendCell {...link} />}
            </tr>
          ))}
        </tbody>
      </table>
      <div class="panel-foot">
        {children}
        {hasTrends && <span class="links-legend">{TREND_LEGEND}</span>}
      </div>
    </section>
  );
}

function TrendCell({ trend }: FollowedLink) {
  if (!trend || trend.verdict === "unclear")
    return (
      <td class="muted" title="Too few clicks to tell">
        {NONE}
      </td>
    );
  const { way, word, arrow } = trendSigns(trend);
  return (
    <td title={explainTrend(trend)}>
      <span class="link-trend" data-way={way}>
        <span aria-hidden="true">{arrow}</span>
        {word}
      </span>
    </td>
  );
}
