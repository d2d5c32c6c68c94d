// Headline of a story as a link to its view, above its authors, section and age.

import type { Byline, Page } from "../../queries/pages";
import type { Address } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { ago } from "../../text/format";
import { valueName } from "../../text/names";
import { linkTo } from "../link";

interface Props {
  page: Page & Partial<Byline>;
  /** Unix seconds. */
  now: number;
  address: Address;
  navigate: Navigate;
}

export function StoryName({
  page: { site, url, title, authors = [], section, published },
  now,
  address,
  navigate,
}: Props) {
  const path = valueName("url", url);
  const details = [site, authors.join(", "), section, published !== undefined && ago(now - published)].filter(Boolean);
  return (
    <span class="story-name">
      <a
        data-testid="url-link"
        title={title ? `${title}\n${path}` : path}
        {...linkTo(address, { view: "url", url, site: site || address.site }, navigate)}
      >
        <bdi>{title || path}</bdi>
      </a>
      <small>
        {(details.length === 0 && title ? [path] : details).map((detail, at) => (
          <span key={at}>
            {at > 0 && " · "}
            <bdi>{detail}</bdi>
          </span>
        ))}
      </small>
    </span>
  );
}
