// The website of `tidemark demo`, which the dashboard's own server has below /demo/ (cli/src/commands/demo/website).

import { SERVER } from "../../live";
import { pageOf } from "../../text/names";

/** No real site can have this name. */
export const DEMO_SITE = "demo.example";

/** Returns the address at which the demo serves a page. */
export function demoPage(url: string): string {
  return `${SERVER}demo${url}`;
}

/** Returns the address at which a browser can open a page of any site. */
export function pageLink(site: string, url: string): string | undefined {
  const page = pageOf(site, url);
  return page !== undefined && site === DEMO_SITE ? demoPage(new URL(page).pathname) : page;
}

/** Returns the address under which a page of the demo counts. */
export function fromDemoPage(href: string): string {
  return href.replace(demoPage("/"), `https://${DEMO_SITE}/`);
}
