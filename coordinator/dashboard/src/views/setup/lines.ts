// Lines that a person copies to count a first view, and the parsing of the fields that they are made from.

import { parseWebAddress } from "../../text/web-address";

export const EXAMPLE_SITE = "example.com";

/** Returns the site of a typed host or a pasted link. */
export function parseSite(text: string): string | undefined {
  return parseWebAddress(text)?.hostname.replace(/^www\./, "");
}

/** Returns the address of an edge, with a slash at the end. The address of its script is accepted too. */
export function parseEdge(text: string): string | undefined {
  const url = parseWebAddress(text);
  return url && `${url.origin}${url.pathname.replace(/\/((s|tidemark)\.js)?$/, "")}/`;
}

/** Without a site, the tracker takes the host of its page. */
export function trackerLine(edge: string, site: string, dashboard: string): string {
  return `<script async src=${htmlQuoted(`${edge}s.js`)}${site && ` data-site=${htmlQuoted(site)}`} data-dashboard=${htmlQuoted(dashboard)}></script>`;
}

/** Returns the command for an edge that accepts test pages of any origin. */
export function edgeLine(site: string): string {
  return `tidemark edge --to http://127.0.0.1:7100 --sites ${shellQuoted(`${site}=*`)}`;
}

export function curlLine(server: string, site: string, needsToken: boolean): string {
  return postLine(server, { site: site || EXAMPLE_SITE, url: "/hello", visitor: "you" }, needsToken);
}

export function orderLine(server: string, site: string): string {
  const order = { site, kind: "purchase", id: "order-1017", url: "/thanks" };
  return postLine(server, { ...order, values: { revenue_cents: 990 }, dimensions: { currency: "EUR" } }, true);
}

function postLine(server: string, event: object, needsToken: boolean): string {
  const header = needsToken ? ` -H "Authorization: Bearer \${TIDEMARK_TOKEN:?}"` : "";
  return `curl -sS ${shellQuoted(`${server}v1/events`)}${header} -d ${shellQuoted(JSON.stringify(event))}`;
}

function htmlQuoted(text: string): string {
  return `"${text.replaceAll(/[&"<>]/g, (letter) => `&#${letter.charCodeAt(0)};`)}"`;
}

function shellQuoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
