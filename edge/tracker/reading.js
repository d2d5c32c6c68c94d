// Actions of a reader on a page: how far it is read, and which links lead out of the site.

import { all, article, findStory, ofStory } from "./elements.js";

const FILES = /\.(pdf|epub|csv|(doc|xls|ppt)x?|od[pst]|zip|gz|dmg|exe|msi|apk|mp[34])$/i;
const MAX_TEASER = 1e3;

/** Notes how much of the story has been on the screen. It keeps pixels, because late images make a story longer. */
export function noteDepth(page) {
  const [first, second] = ofStory("[itemprop=articleBody],.entry-content");
  // Several texts are the teasers of a list, or the parts of a story.
  const text = (!second && first) || article || all("main")[0] || all("html")[0];
  // The teaser before a paywall does not tell how long its story is.
  if (all("[class*=paywall],#paywall")[0] && text.innerText.length < MAX_TEASER) return;
  page.seen = Math.max(page.seen || 0, innerHeight - text.getBoundingClientRect().top);
  if (text.scrollHeight) page.depth = Math.round(Math.min(page.seen / text.scrollHeight, 1) * 100) || 1;
  // A script has replaced the article.
  else findStory();
}

/** Returns the values for the depth since the last call. Gains add up to the depth of the view, in any order. */
export function takeDepth(page) {
  const gain = page.depth - (page.sentDepth || 0);
  const values = gain > 0 && { depth_gain: gain, depth_start: +!page.sentDepth };
  if (values) page.sentDepth = page.depth;
  return values;
}

/** Returns the kind of a click on a link, if it leads to a file or to another site. */
export function linkKind(link, site) {
  if (link.matches("[download]") || (link.host && FILES.test(link.pathname))) return "download";
  return /^http/.test(link.href) && link.host !== location.host && !("." + link.hostname).endsWith("." + site.replace(/^www\./, "")) && "outbound_link";
}
