// Panel of the links that readers of a page followed.

import type { ComponentChildren } from "preact";
import type { Queries } from "../../live";
import type { Page, Scope } from "../../queries";
import { UrlName } from "../traffic/url-name";
import { titlesByPage } from "../traffic/url-table";
import { entries } from "../../answers/answer";
import { Export, moreRows } from "../../export/export";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { SortHead } from "../../parts/lists/sort";
import { Gap } from "../../parts/facts";
import { NONE, exact, share } from "../../text/format";
import { type Address, toggleFilter } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { useOrder } from "../../parts/lists/order";
import { type Answers, CAPPED, type FollowedLink, followedLinks, isCapped, readerFilters } from "./queries";
import { ARROWS, TREND_LEGEND, type Trends, explainTrend, findTrends } from "./trends";
import { MIN_CLICKS, type Verdict } from "./verdicts";
import "./links.css";

/** Further links have a row only if they have an arrow. */
const MAX_LINKS = 25;
const TRENDS = {
  more: { way: "up", word: "Rising", rank: 1 },
  less: { way: "down", word: "Falling", rank: -1 },
  "": { way: "level", word: "Steady", rank: 0 },
};

interface Row extends FollowedLink {
  trend: Verdict | undefined;
}

const SORT_KEYS = {
  name: (row: Row) => row.title ?? row.url,
  clicks: (row: Row) => row.clicks,
  share: (row: Row) => row.share,
  trend: (row: Row) => TRENDS[row.trend?.mark ?? ""].rank,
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
  children?: ComponentChildren;
}

export function LinksPanel({ title, url, during, queries, answers, address, scope, navigate, children }: Props) {
  const answer = answers["links.each"];
  const query = queries["links.each"];
  const trends = findTrends(url, answers);
  const links = tableRows(answers, trends);
  const { sorted, head } = useOrder(links, SORT_KEYS, "clicks");
  const arrowKeys = useArrowKeys();
  const most = links[0]?.clicks || 1;
  const { url: _, ...where } = scope.where;
  const isUnfiltered = Object.keys(readerFilters(where)).length < Object.keys(where).length;
  const open = (target: Page) => navigate({ view: "url", url: target.url });
  const filter = (target: string) =>
    navigate(({ where }) => ({ view: "traffic", where: toggleFilter(where, "url", target) }));
  return (
    <section class="panel" aria-label={title} data-testid="links">
      <div class="panel-head">
        <h2>{title}</h2>
        {query && links.length > 0 && (
          <Export
            name={title}
            scope={scope}
            rows={() => entries(answer)}
            titles={titlesByPage(answers["links.titles"])}
            all={moreRows(answer, () => query)}
          />
        )}
      </div>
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
              title="Of readers"
              class="link-share"
              hint="Share of this page's readers who followed the link"
              {...head("share")}
            />
            {trends && <SortHead title="Trend" {...head("trend")} />}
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
                  onOpen={open}
                  onFilter={filter}
                />
              </th>
              <td class="number">{exact(link.clicks)}</td>
              <td class="link-share">{link.share === null ? NONE : share(link.share)}</td>
              {trends && <TrendCell {...link} />}
            </tr>
          ))}
        </tbody>
      </table>
      <div class="panel-foot">
        {children}
        {trends && links.length > 0 && <span class="links-legend">{TREND_LEGEND}</span>}
      </div>
    </section>
  );
}

/** Returns the most followed links, and all that rise or fall, even to no clicks. */
function tableRows(answers: Answers, trends: Trends | undefined): Row[] {
  const links = new Map(followedLinks(answers).map((link) => [link.url, link]));
  const titles = titlesByPage(answers["links.titles"]);
  for (const [url, { mark }] of trends ?? []) {
    if (mark && !links.has(url)) links.set(url, { url, title: titles.get(url), clicks: 0, share: null });
  }
  return [...links.values()]
    .map((link) => ({ ...link, trend: trends?.get(link.url) }))
    .filter(({ trend }, rank) => rank < MAX_LINKS || trend?.mark);
}

function TrendCell({ clicks, trend }: Row) {
  if (!trend || Math.max(clicks, trend.usual) < MIN_CLICKS)
    return (
      <td class="muted" title="Too few clicks to tell">
        {NONE}
      </td>
    );
  const { way, word } = TRENDS[trend.mark];
  return (
    <td title={explainTrend(trend)}>
      <span class="link-trend" data-way={way}>
        <span aria-hidden="true">{ARROWS[trend.mark]}</span>
        {word}
      </span>
    </td>
  );
}
