// What a reader does with a page: how far it is read, and which links lead out of the site.

import { all, article } from "./elements.js";

const FILES = /\.(pdf|epub|csv|txt|rtf|(doc|xls|ppt)x?|od[pst]|zip|rar|[7gx]z|dmg|exe|msi|pkg|apk|mp[34]|wav|mov)$/i;

/** Notes how much of the story has been on the screen. It keeps pixels, because late images make a story longer. */
export function noteDepth(page) {
  const story = article || all("main")[0] || document.body;
  const text = all("[itemprop=articleBody],.entry-content", story)[0] || story;
  page.seen = Math.max(page.seen || 0, innerHeight - text.getBoundingClientRect().top);
  if (text.scrollHeight) page.depth = Math.min(100, Math.round((100 * page.seen) / text.scrollHeight));
}

/** Returns the values for the depth since the last call. Gains add up to the depth of the view, in any order. */
export function takeDepth(page) {
  const before = page.sentDepth;
  if (page.depth === undefined || page.depth <= before) return;
  page.sentDepth = page.depth;
  return before === undefined ? { depth_gain: page.depth, depth_start: 1 } : { depth_gain: page.depth - before };
}

/** Returns the kind of a click on a link, if it leads to a file or to another site. */
export function linkKind(link, site) {
  if (link.matches("[download]") || (link.host && FILES.test(link.pathname))) return "download";
  return /^http/.test(link.href) && link.host !== location.host && !`.${link.hostname}`.endsWith(`.${site}`) && "outbound_link";
}
