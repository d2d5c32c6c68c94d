// Cell for a page: a bar for its share, a link to its view, and a filter button.
//
// Texts of visitors and sites are in `bdi` elements, here and in the other tables, so that those from right to left
// turn nothing else around.

import type { Page } from "../../queries/pages";
import { valueName } from "../../text/names";
import { type Address, formatAddress } from "../../state/address";

interface Props {
  page: Page;
  title: string | undefined;
  /** Length of the bar, from 0 to 1. */
  share: number;
  address: Address;
  onOpen: (page: Page) => void;
  onFilter: (url: string) => void;
}

export function UrlName({ page, title, share, address, onOpen, onFilter }: Props) {
  const { site, url } = page;
  const name = site + valueName("url", url);
  const open = (event: MouseEvent) => {
    // With a modifier key, the browser opens a new tab.
    if (event.metaKey || event.ctrlKey || event.shiftKey || event.button !== 0) return;
    event.preventDefault();
    onOpen(page);
  };
  const target = { ...address, view: "url", url, site: site || address.site } as const;
  return (
    <span class="name-cell">
      <span class="name-bar" style={{ width: `${100 * Math.min(1, share)}%` }} />
      <a
        href={location.pathname + formatAddress(target)}
        data-testid="url-link"
        title={title === undefined ? name : `${title}\n${name}`}
        onClick={open}
      >
        <bdi>{title ?? name}</bdi>
        {title !== undefined && (address.all || site !== "") && (
          <span class="muted page-url">
            {" "}
            <bdi>{name}</bdi>
          </span>
        )}
      </a>
      <button
        type="button"
        class="small-button only"
        aria-label={`Filter by ${name}`}
        title="Show only this page"
        onClick={() => onFilter(url)}
      >
        Filter
      </button>
    </span>
  );
}
