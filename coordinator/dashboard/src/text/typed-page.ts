// Typed pages in their stored form. A page on another host of its site keeps that host.

import { type Link, linkOf, typedUrl } from "./names";
import { parseWebAddress } from "./web-address";

/** Start of a link, with or without its scheme. */
const HOST = /^(https?:\/\/|www\.|([\p{L}\d-]+(\.[\p{L}\d-]+)+|localhost)(:\d+)?\/)/iu;

/** Returns a page, or a part of one, as it is stored: only the site's own host is removed. */
export function typedPage(site: string, typed: string): string {
  const [, host = "", rest = ""] = /^((?:https?:\/\/)?[^/?#]*)(.*)$/is.exec(typed) ?? [];
  const address = HOST.test(typed) ? parseWebAddress(host) : undefined;
  if (!address) return typed.includes("*") ? typedUrl(typed).replace(/^\/?/, "/") : typedUrl(typed);
  const isOwn = address.host.replace(/^www\./, "") === parseWebAddress(site)?.host;
  return (isOwn ? "" : address.origin) + (linkOf(address.origin + rest)?.url ?? typedUrl(rest));
}

/**
 * Returns the page of a link, or undefined for any other text. The page belongs to the nearest of `sites` above its
 * host, or else to the `current` site.
 */
export function linkedPage(current: string, typed: string, sites: readonly string[] = [current]): Link | undefined {
  const link = linkOf(typed, sites);
  if (!link) return undefined;
  const parents = sites.filter((name) => `.${link.site}`.endsWith(`.${name}`));
  const site = parents.sort((a, b) => b.length - a.length)[0] ?? current;
  if (site === "*" || site.includes(" ") || site === link.site) return { site, url: link.url };
  return {
    site,
    url: typedPage(
      site,
      typed.trim().replace(/^(https?:\/\/)?/i, (scheme) => scheme || "https://"),
    ),
  };
}
