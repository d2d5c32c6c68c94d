// Dead links view: addresses that showed people an error page, with the pages that link to them.

import { useState } from "preact/hooks";
import type { Query } from "../../live";
import { useScreen } from "../../parts/screen";
import { type Scope, filtersOf } from "../../queries";
import { pageColumns } from "../../queries/pages";
import { pageLink } from "../links/demo";
import { useScope } from "../../queries/scope";
import { type Entry, entries, number, text } from "../../answers/answer";
import { Export, moreRows } from "../../export/export";
import { AnswerFacts, Gap } from "../../parts/facts";
import { Problems, type ViewProps } from "../../parts/problems";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { useOrder } from "../../parts/lists/order";
import { SortHead } from "../../parts/lists/sort";
import { during } from "../../state/ranges";
import { exact } from "../../text/format";
import { OTHER, readableUrl, valueName } from "../../text/names";
import "./dead-links.css";

const MAX_ROWS = 200;
const LINKS = ["previous_url", "referrer_url", "source"];
const NEEDED = ["request", "status", "channel", ...LINKS];

export function DeadLinksView(props: ViewProps) {
  const { address, schema } = props;
  const scope = useScope({ ...address, audience: "people" }, schema);
  const [isLinkedOnly, setLinkedOnly] = useState(false);
  const errors = errorsQuery(scope, isLinkedOnly);
  const screen = useScreen(props, { scope }, { errors });
  const answer = screen.answers["errors"];
  const rows = entries(answer).filter((row) => number(row["requests"]));
  const { sorted, head } = useOrder(
    rows,
    {
      url: (row) => text(row, "url"),
      link: (row) => LINKS.map((name) => text(row, name)).find(Boolean),
      requests: (row) => number(row["requests"]),
    },
    "requests",
  );
  const keys = useArrowKeys();
  const missing = NEEDED.filter((name) => !schema.dimensions.includes(name));
  if (missing.length > 0)
    return (
      <p class="panel">To list dead links, your administrator has to turn on these dimensions: {missing.join(", ")}.</p>
    );
  return (
    <div class={screen.class} data-testid="dead-links-view">
      <div class="url-head">
        <h1>Dead links</h1>
        <span class="muted">{scope.range.words}</span>
      </div>
      <Problems {...screen} />
      <section class="panel" aria-label="Dead links">
        <div class="panel-head">
          <h2>Addresses that showed an error page</h2>
          <label class="muted" title="Leaves out typed addresses, and those that scanners try">
            <input type="checkbox" checked={isLinkedOnly} onChange={() => setLinkedOnly(!isLinkedOnly)} /> Only with a
            known link
          </label>
          {rows.length > 0 && (
            <Export name="Dead links" scope={scope} rows={() => rows} all={moreRows(answer, () => errors)} />
          )}
        </div>
        <Gap answer={answer} />
        {answer?.facts?.complete && rows.length === 0 && (
          <p class="nothing">No reader met a dead link {during(scope.range)}.</p>
        )}
        <table class="data dead-links" hidden={rows.length === 0} {...keys}>
          <thead>
            <tr>
              <SortHead title="Address" class="name" {...head("url")} />
              <SortHead title="Linked from" class="name" {...head("link")} />
              <SortHead title="Requests" {...head("requests")} />
            </tr>
          </thead>
          <tbody>
            {sorted.map((row) => (
              <tr key={["site", "url", ...LINKS].map((name) => text(row, name)).join(" ")} data-testid="dead-link">
                <th scope="row" class="name">
                  <bdi>{text(row, "site") + readableUrl(text(row, "url"))}</bdi>
                </th>
                <td class="name">
                  <LinkingPage row={row} site={text(row, "site") || scope.site} />
                </td>
                <td class="number">{exact(number(row["requests"]))}</td>
              </tr>
            ))}
          </tbody>
        </table>
        {answer?.facts?.truncated && <p class="facts">These are the first {exact(rows.length)}. The file has all.</p>}
      </section>
      <AnswerFacts facts={answer?.facts} answers={screen.reported} />
    </div>
  );
}

function errorsQuery(scope: Scope, isLinkedOnly: boolean): Query {
  const { site, range, where } = scope;
  const filters = filtersOf({ ...where, request: ["error"], status: ["4xx"] });
  if (isLinkedOnly) filters.push({ dimension: "channel", notIn: ["direct"] });
  return {
    site,
    from: range.from,
    to: range.to,
    measures: ["requests"],
    groupBy: [...pageColumns(scope), ...LINKS],
    filters,
    limit: MAX_ROWS,
  };
}

/** Only the site's own pages are links, because any sender can make up a referrer. */
function LinkingPage({ row, site }: { row: Entry; site: string }) {
  const dimension = LINKS.find((name) => text(row, name) !== "");
  if (dimension === undefined) return <span class="muted">Unknown</span>;
  const value = text(row, dimension);
  const name = <bdi>{valueName(dimension, value)}</bdi>;
  const page = dimension === "previous_url" && value !== OTHER ? pageLink(site, value) : undefined;
  return page === undefined ? (
    name
  ) : (
    <a href={page} target="_blank" rel="noreferrer">
      {name}
    </a>
  );
}
