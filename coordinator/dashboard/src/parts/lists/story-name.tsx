// Headline of a story as a link to its view, above its authors, section and age.

import type { ComponentChildren } from "preact";
import type { Byline, Page } from "../../queries/pages";
import type { Address } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { ago } from "../../text/format";
import { valueName } from "../../text/names";
import { linkTo } from "../link";

interface Props {
  page: Page & Partial<Byline>;
  address: Address;
  navigate: Navigate;
}

export function StoryName({ page, address, navigate }: Props) {
  const { site, url, title, authors = [], section, published, day } = page;
  const path = valueName("url", url);
  const details = [
    site,
    authors.join(", "),
    section,
    published !== undefined && (day ?? ago(Date.now() / 1_000 - published)),
  ].filter(Boolean);
  return (
    <span class="story-name">
      <a
        data-testid="url-link"
        title={title ? `${title}\n${path}` : path}
        {...linkTo(address, { view: "url", url, site: site || address.site, range: address.range }, navigate)}
      >
        <bdi>{title || path}</bdi>
      </a>
      <small>
        {(details.length === 0 && title ? [url === "/" ? "Homepage" : path] : details).map((detail, at) => (
          <span key={at}>
            {at > 0 && " · "}
            <bdi>{detail}</bdi>
          </span>
        ))}
      </small>
    </span>
  );
}

/** Name in a table, in front of a bar. `share` is the length of the bar, from 0 to 1. */
export function BarCell({ share, children }: { share: number; children: ComponentChildren }) {
  return (
    <span class="name-cell">
      <span class="name-bar" style={{ width: `${100 * Math.min(1, share)}%` }} />
      {children}
    </span>
  );
}
