// Panel of pages: the top ones, or all of them with a search.

import { useEffect, useMemo, useState } from "preact/hooks";
import { text } from "../../answers/answer";
import { Export, SaveAll, moreRows } from "../../export/export";
import type { SheetOptions } from "../../export/spreadsheet";
import type { Answer, Answers } from "../../live";
import { Gap } from "../../parts/facts";
import { Tabs } from "../../parts/tabs";
import { pageColumns, pageOf } from "../../queries/pages";
import { exact } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { linkedPage } from "../../text/typed-page";
import type { Address } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { AllUrls } from "./all-urls";
import { ORDER_TITLES, type PageOrder, earlierScope, orderOf, orderedPages, ordersOf, withOrder } from "./page-orders";
import { type Scope, countOf } from "../../queries";
import { MAX_HEADLINE_PAGES, allUrlsQuery, foundPages, isFound, searchQueries } from "./search";
import { OtherPageList, pageAddress, useOtherPages } from "./other-pages";
import { SearchField } from "./search-field";
import { UrlTable } from "./url-table";
import { withImportColumn } from "../../queries/imported";
import { IMPORTED_VIEWS } from "../../state/schema";

/** Letters of a search in the name of a file, which needs room for its dates. */
const NAME_LETTERS = 16;

interface Props {
  answers: Answers;
  address: Address;
  scope: Scope;
  sites: readonly string[];
  navigate: Navigate;
}

export function UrlPanel({ answers, address, scope, sites, navigate }: Props) {
  const { all, search } = address;
  const { urls, allUrls, byAddress, headlines } = answers;
  const found = useMemo(
    () => (all ? foundPages(answers, scope, search) : []),
    [all, allUrls, byAddress, headlines, answers["byHeadline"], search],
  );
  const answer = !all ? urls : search.trim() === "" ? allUrls : byAddress;
  const order = orderOf(scope);
  const orders = ordersOf(scope);
  const rows = () => (all ? found : orderedPages(scope, answers));
  const more = moreRows(all || order === "top" ? answer : undefined, () => {
    const query = allUrlsQuery(scope, all ? search : "");
    return answers["imported"] ? withImportColumn(query) : query;
  });
  const byHeadline = more && found.filter((row) => !isFound(text(row, "url"), scope, search));
  const name =
    all && search !== ""
      ? `Pages with ${[...search].slice(0, NAME_LETTERS).join("")}`
      : all || order === "top"
        ? "Pages"
        : `Pages ${ORDER_TITLES[order].title.toLowerCase()}`;
  const others = useOtherPages(scope, all ? search : "", found);
  const isSearched = Object.keys(searchQueries(scope, search)).every((name) => answers[name]);
  /** Search whose first page is opened as soon as it is found. */
  const [entered, setEntered] = useState("");
  const link = linkedPage(scope.site, search);
  // A link opens its page even if the page has no views.
  const unread = link && others.state !== "searching" ? { site: "", url: link.url } : undefined;
  const best = found[0] ? pageOf(found[0]) : isSearched ? (others.pages[0] ?? unread) : undefined;
  const first = entered !== "" && entered === search ? best : undefined;
  useEffect(() => {
    if (first) navigate({ ...pageAddress(first), ...(link && { search: "", all: false }) });
  }, [first !== undefined]);
  const type = (typed: string) => navigate({ all: true, search: typed }, all ? "replace" : "push");
  function enter(typed: string) {
    const link = linkedPage(scope.site, typed, sites);
    if (link && link.site !== scope.site) return navigate({ ...pageAddress(link), search: "", all: false });
    setEntered(typed);
    if (typed !== search) type(typed);
  }
  return (
    <section class="panel" aria-label="Pages" data-testid="table-url">
      <div class="panel-head">
        {all || orders.length === 1 ? (
          <h2>
            {all ? "All pages" : ORDER_TITLES.top.title}{" "}
            {all && allUrls && <span class="muted">{exact(found.length)}</span>}
          </h2>
        ) : (
          <Tabs
            options={orders.map((name) => [name, ORDER_TITLES[name].title, ORDER_TITLES[name].hint])}
            value={order}
            onChoose={(name) => navigate(withOrder(name))}
          />
        )}
        <SearchField
          text={all ? search : ""}
          isSettled={answers["totals"] !== undefined}
          onText={type}
          onEnter={enter}
        />
        <button
          type="button"
          class="small-button"
          aria-pressed={all}
          onClick={() => navigate({ all: !all, search: "" })}
        >
          All pages
        </button>
        <Export
          name={name}
          scope={scope}
          rows={rows}
          all={more}
          extra={byHeadline}
          {...(!all && recentColumns(order, scope))}
        />
      </div>
      <Gap answer={all ? allUrls : urls} />
      {answers["imported"] && <WithoutImports list={all ? allUrls : urls} />}
      {all && more && (
        <p class="nothing" data-testid="cut">
          These are the first {exact(found.length)} pages. There are more: search for them, or{" "}
          <SaveAll name={name} scope={scope} all={more} extra={byHeadline}>
            save all as CSV
          </SaveAll>
        </p>
      )}
      {allUrls?.facts?.truncated && headlines?.facts?.truncated && (
        <p class="nothing">
          More than {exact(MAX_HEADLINE_PAGES)} headlines match. Type another word to see the others.
        </p>
      )}
      {all ? (
        <AllUrls key={search} answer={answer} rows={found} address={address} scope={scope} navigate={navigate} />
      ) : (
        <UrlTable answers={answers} address={address} scope={scope} navigate={navigate} />
      )}
      {all && search.trim() !== "" && isSearched && (
        <OtherPageList {...others} isAlone={found.length === 0} address={address} navigate={navigate} />
      )}
      {!all && more && (
        <p class="panel-foot">
          <button type="button" class="small-button" onClick={() => navigate({ all: true, search: "" })}>
            These are the first {exact(rows().length)}. Show all pages
          </button>
        </p>
      )}
    </section>
  );
}

/** Card with the top pages of the chosen comparison. Each day has stories of its own, so it has a list of its own. */
export function EarlierPages({ answers, address, scope, navigate }: Omit<Props, "sites">) {
  const { earlierUrls: urls, importedEnded } = answers;
  const earlier = earlierScope(scope);
  if (!earlier || !urls) return null;
  const title = `Top pages, ${earlier.range.label}`;
  return (
    <section class="panel" aria-label={title} data-testid="earlier-pages">
      <div class="panel-head">
        <h2>{title}</h2>
        <Export name="Earlier pages" scope={earlier} rows={() => orderedPages(earlier, { urls })} />
      </div>
      <Gap answer={urls} />
      {importedEnded && <WithoutImports list={urls} />}
      <UrlTable
        answers={{ urls }}
        address={{ ...address, range: earlier.range.name }}
        scope={earlier}
        navigate={navigate}
      />
    </section>
  );
}

function WithoutImports({ list }: { list: Answer | undefined }) {
  if (!list || list.columns.includes(IMPORTED_VIEWS)) return null;
  return <p class="imported-note">Imported days are not included in this list.</p>;
}

/** Returns the columns of a file whose numbers cover recent minutes instead of the range. */
function recentColumns(order: PageOrder, scope: Scope): SheetOptions {
  if (order !== "rising") return {};
  const count = countOf(scope);
  const headings = {
    [count]: `${measureTitle(count)}, last 30 minutes`,
    [`usual.${count}`]: `${measureTitle(count)}, the 30 minutes before`,
  };
  return { headings, columns: [...pageColumns(scope), ...Object.keys(headings)] };
}
