// Panel of the links that readers of a page followed.

import type { ComponentChildren } from "preact";
import type { Queries } from "../../live";
import type { Scope } from "../traffic/queries";
import { type Page, UrlName } from "../traffic/url-name";
import { titlesByPage } from "../traffic/url-table";
import { entries } from "../../answers/answer";
import { Export, moreRows } from "../../export/export";
import { Gap } from "../../parts/facts";
import { NONE, exact, share } from "../../text/format";
import { type Address, toggleFilter } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { type Answers, CAPPED, followedLinks, isCapped, readerFilters } from "./queries";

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
  const links = followedLinks(answers);
  const most = links[0]?.clicks ?? 1;
  const { url: _, ...where } = scope.where;
  const isUnfiltered = Object.keys(readerFilters(where)).length < Object.keys(where).length;
  const open = (target: Page) => navigate({ view: "url", url: target.url });
  const filter = (target: string) => navigate(({ where }) => ({ view: "now", where: toggleFilter(where, "url", target) }));
  return (
    <section class="panel" aria-label={title} data-testid="links">
      <div class="panel-head">
        <h2>{title}</h2>
      </div>
      <Gap answer={answer} />
      {isCapped(url, answers) && <p class="gap">{CAPPED}</p>}
      {isUnfiltered && <p class="nothing">Filters by source or content do not apply here.</p>}
      {answer?.facts?.complete && links.length === 0 && <p class="nothing">No link to another page of the site was followed {during}.</p>}
      <table class="data" hidden={links.length === 0}>
        <thead>
          <tr>
            <th scope="col" class="name">Page</th>
            <th scope="col">Clicks</th>
            <th scope="col" title="Share of this page's readers who followed the link">Of readers</th>
          </tr>
        </thead>
        <tbody>
          {links.map((link) => (
            <tr key={link.url} data-testid="link" data-url={link.url}>
              <th scope="row" class="name">
                <UrlName page={{ site: "", url: link.url }} title={link.title} share={link.clicks / most} address={address} onOpen={open} onFilter={filter} />
              </th>
              <td class="number">{exact(link.clicks)}</td>
              <td>{link.share === null ? NONE : share(link.share)}</td>
            </tr>
          ))}
        </tbody>
      </table>
      <div class="panel-foot">
        {children}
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
    </section>
  );
}
