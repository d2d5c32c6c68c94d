// Recognises the teaser before a paywall, which does not tell how long its story is.
// biome-ignore-all lint/performance/useDomNodeTextContent: a hidden offer is no sign.

import { all, ofStory } from "./elements.js";

const SHORT_TEXT = 1e3;
const LONGEST_TEASER = 3e3;
const SHORT_PIXELS = 500;
/** The first letter may be a capital. Other elements with such names are badges and buttons. */
const PAYWALL = "section[class*=aywall],div[class*=aywall],div[id*=aywall],.paywall";
/** Parts of the words, links and classes that ask for any subscription, also to a newsletter. */
const OFFER = /sub?scr|ab+on/i;
/** Words like "for paying subscribers" and "subscribe to continue". */
const DEMAND = /to continue reading,|(subscriber|for (\w+ )?member)s only|for (pa\w+ )?subscriber|in to continue read|(subscribe|register) (\w+ )?to (keep read|read|continue)/i;
/** `isAccessibleForFree` of schema.org. */
const PAID = /Free\W+false/i;

/** Returns true in doubt, because a view without a depth does no harm to the mean. */
export function isTeaser(text, reader) {
  const around = (text.closest("article") || text).parentNode;
  const boxes = ofStory(PAYWALL).filter((element) => element.scrollWidth && (element.innerText || all("iframe", element)[0]));
  // With more text, the elements are the paid part of the story, and the reader can see it.
  const hasBox = () => boxes[0] && boxes.map((element) => element.innerText).join().length < SHORT_TEXT;
  // Styles may hide the rest of the story.
  const isShort = () => text.innerText.length < SHORT_TEXT || text.offsetHeight < SHORT_PIXELS;
  // The site's menu is outside of `main`. A document has no `innerText` or `innerHTML`.
  const words = (text.closest("main") || around).innerText || text.innerText;
  const hasOffer = () => all("[class*=aywall]")[0] || OFFER.test(around.innerHTML || words);
  const isPaid = () => all("[type*='ld+json']").find((element) => PAID.test(element.textContent));
  // A subscriber sees such words in labels and menus.
  const asksToPay = () => reader !== "subscriber" && (DEMAND.test(words) || (isPaid() && (text.innerText.length < LONGEST_TEASER || OFFER.test(words))));
  return hasBox() || (isShort() && hasOffer()) || asksToPay();
}
