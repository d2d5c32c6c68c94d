// Table of up to ten thousand URLs. Only the visible rows are in the document.

import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Answer } from "../../live";
import { type Entry, number, text } from "../../answers/answer";
import { useArrowKeys } from "../../parts/lists/arrow-keys";
import { type SortKey, useOrder } from "../../parts/lists/order";
import { SortHead } from "../../parts/lists/sort";
import { keyOf, pageOf, readTitle } from "../../queries/pages";
import { perCount } from "../../text/measures";
import { counted } from "../../text/format";
import type { Address } from "../../state/address";
import { type Scope, allColumns, countOf } from "../../queries";
import type { Navigate } from "../../state/hooks";
import { UrlName } from "./url-name";
import { NumberCells, NumberHeads, shownColumns } from "./url-table";

/** Number of rows rendered above and below the visible ones. */
const MARGIN_ROWS = 12;
/** Assumed height until a row has been measured. */
const ROW_HEIGHT = 30;

interface Props {
  answer: Answer | undefined;
  rows: Entry[];
  address: Address;
  scope: Scope;
  navigate: Navigate;
}

export function AllUrls({ answer, rows, address, scope, navigate }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const [sight, setSight] = useState({ from: 0, to: 40, height: ROW_HEIGHT });
  const { search } = address;
  const columns = useMemo(() => shownColumns(scope, allColumns(scope), rows), [scope, rows]);
  const sortKeys: Record<string, SortKey<Entry>> = { url: (row) => readTitle(row) ?? text(row, "url") };
  for (const name of columns) sortKeys[name] = (row) => perCount(name, number(row[name]), number(row[countOf(scope)]));
  const { sorted, head } = useOrder(rows, sortKeys, scope.measure);
  const keys = useArrowKeys();
  useEffect(() => {
    const element = box.current;
    if (!element) return;
    const look = () => {
      const height = element.querySelector<HTMLElement>("[data-testid=url-row]")?.offsetHeight || ROW_HEIGHT;
      const from = Math.max(0, Math.floor(element.scrollTop / height) - MARGIN_ROWS);
      const to = Math.ceil((element.scrollTop + element.clientHeight) / height) + MARGIN_ROWS;
      setSight((before) =>
        before.from === from && before.to === to && before.height === height ? before : { from, to, height },
      );
    };
    look();
    element.addEventListener("scroll", look, { passive: true });
    const resized = new ResizeObserver(look);
    resized.observe(element);
    return () => {
      element.removeEventListener("scroll", look);
      resized.disconnect();
    };
  }, [rows.length > 0]);
  if (rows.length === 0) {
    return (
      answer && (
        <p class="nothing">
          {search === "" ? "No pages were read" : `No page with “${search}” was read`} in this time range.
        </p>
      )
    );
  }
  const most = number(rows[0]?.[scope.measure]) || 1;
  const from = Math.min(sight.from, Math.max(0, rows.length - 1));
  const to = Math.min(sight.to, rows.length);
  return (
    <div class="table-scroll long" ref={box} role="region" aria-label="All pages">
      <table class="data" aria-rowcount={rows.length + 1} {...keys}>
        <caption class="hidden">{counted(rows.length, "pages")}</caption>
        <thead>
          <tr>
            <SortHead title="Page" class="name" {...head("url")} />
            <NumberHeads scope={scope} columns={columns} head={head} />
          </tr>
        </thead>
        <tbody>
          {from > 0 && <Spacer height={from * sight.height} />}
          {sorted.slice(from, to).map((row, n) => {
            const [page, key] = [pageOf(row), keyOf(row)];
            return (
              <tr key={key} data-testid="url-row" data-url={page.url} aria-rowindex={from + n + 2}>
                <th scope="row" class="name">
                  <UrlName
                    page={page}
                    title={readTitle(row)}
                    share={(number(row[scope.measure]) ?? 0) / most}
                    address={address}
                    navigate={navigate}
                  />
                </th>
                <NumberCells row={row} answer={answer} scope={scope} columns={columns} />
              </tr>
            );
          })}
          {to < rows.length && <Spacer height={(rows.length - to) * sight.height} />}
        </tbody>
      </table>
    </div>
  );
}

/** Takes the space of rows that are not rendered. */
function Spacer({ height }: { height: number }) {
  return (
    <tr class="spacer" aria-hidden="true">
      <td colSpan={2} style={{ height: `${height}px` }} />
    </tr>
  );
}
