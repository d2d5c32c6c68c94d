// Typed targets of goals and steps: a kind of events, a page, or a pattern of pages.

import { type Doubt, doubtValue } from "../../parts/changes/doubts";
import { linkOf, typedUrl } from "../../text/names";
import { parseWebAddress } from "../../text/web-address";
import type { Target } from "./goal";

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

/** Returns the page of a path, a link or a pattern. Any other text is a kind of events. */
export function typedTarget(site: string, typed: string): Target {
  const url = typedPage(site, typed);
  return /^(\/|https?:\/\/)/.test(url) ? { url } : { kind: typed };
}

export function doubtTarget(site: string, input: Pick<Doubt, "field" | "typed">, target: Target): Promise<Doubt[]> {
  return "url" in target ? doubtValue(site, input, "url", target.url) : doubtValue(site, input, "kind", target.kind);
}
