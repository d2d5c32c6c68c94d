// Cell for a page: a bar for its share, a link to its view, and a filter button.
//
// Texts of visitors and sites are in `bdi` elements, here and in the other tables, so that those from right to left
// turn nothing else around.

import { linkTo } from "../../parts/link";
import { BarCell, StoryName } from "../../parts/lists/story-name";
import type { ViewProps } from "../../parts/problems";
import type { Byline, Page } from "../../queries/pages";
import { toggleFilter } from "../../state/address";
import { valueName } from "../../text/names";

interface Props extends Pick<ViewProps, "address" | "navigate"> {
  page: Page;
  title: string | undefined;
  /** Set for a second line with authors and age. */
  byline?: Byline;
  /** Length of the bar, from 0 to 1. */
  share: number;
}

export function UrlName({ page, title, byline, share, address, navigate }: Props) {
  const { site, url } = page;
  const name = site + valueName("url", url);
  const filter = () =>
    navigate(({ where }) => ({
      view: "traffic",
      site: site || address.site,
      where: toggleFilter(where, "url", url),
      all: false,
    }));
  return (
    <BarCell share={share}>
      {byline ? (
        <StoryName page={{ ...page, ...byline, title: title ?? "" }} address={address} navigate={navigate} />
      ) : (
        <a
          data-testid="url-link"
          title={title === undefined ? name : `${title}\n${name}`}
          {...linkTo(address, { view: "url", url, site: site || address.site }, navigate)}
        >
          <bdi>{title ?? name}</bdi>
          {title !== undefined && (address.all || site !== "") && (
            <span class="muted page-url">
              {" "}
              <bdi>{name}</bdi>
            </span>
          )}
        </a>
      )}
      <button
        type="button"
        class="small-button only"
        aria-label={`Filter by ${name}`}
        title="Show only this page"
        onClick={filter}
      >
        Filter
      </button>
    </BarCell>
  );
}
