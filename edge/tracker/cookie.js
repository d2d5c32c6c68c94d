// The cookie by which the subdomains of a site share a visit.
//
// The site's server gets the cookie with each request. Firewalls take the quotes and braces of JSON for SQL, and would lock the reader out.
// So the value is JSON in base64url.

import { site, withoutWww } from "./site.js";

const COOKIE_SECONDS = 30 * 86400;

/**
 * Returns a value as the cookie holds it.
 * @param {object} value
 */
export function cookieText(value) {
  // `btoa` takes no Unicode. Also, the base64url of ASCII never has `--`, which begins a comment in SQL.
  const ascii = JSON.stringify(value).replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
  return btoa(ascii).replace(/\+/g, "-").replace(/\//g, "_").replace(/=/g, "");
}

/** Returns the value of the cookie; undefined if it is missing or damaged, or if the browser refuses the access. */
export function readCookie() {
  const start = `tidemark_${site}=`;
  try {
    const pair = document.cookie.split(/; */).find((pair) => pair.startsWith(start));
    if (!pair) return undefined;
    const text = pair.slice(start.length);
    return JSON.parse(atob(text.replace(/-/g, "+").replace(/_/g, "/")));
  } catch (_) {}
}

/**
 * Sets the cookie, or removes it if there is no value.
 * @param {object} [value]
 */
export function writeCookie(value) {
  try {
    // biome-ignore lint/suspicious/noDocumentCookie: a page that is being left cannot wait for the Cookie Store API.
    document.cookie = `tidemark_${site}=${value ? cookieText(value) : ""};domain=${withoutWww(site)};path=/;max-age=${value ? COOKIE_SECONDS : 0}`;
  } catch (_) {}
}
