// Recognises the teaser before a paywall, which does not tell how long its story is.
// biome-ignore-all lint/performance/useDomNodeTextContent: a hidden offer is no sign.

import { LINKED_DATA, all, exists, ofStory } from "./elements.js";

const SHORT_TEXT = 1e3;
const LONGEST_TEASER = 3e3;
const SHORT_PIXELS = 500;
/** Some browsers of 2017 cannot ignore the case in a selector. */
const PAYWALL_CLASS = "[class*=paywall], [class*=Paywall]";
/** Other elements with such names are badges and buttons. */
const PAYWALL_BOX = ".paywall, section[class*=paywall], section[class*=Paywall], div[class*=paywall], div[class*=Paywall], div[id*=paywall], div[id*=Paywall]";
/** Words in texts, links and classes that ask for any subscription, also to a newsletter. */
const OFFERS = [
  // These may be part of a longer name, like `btnSubscribe` or `Digitalabonnement`.
  /subscribe|subscribing|subscription/i,
  /sub?scr[ií]b(ete|ase|ir|ite)|sub?scripci[oó]|sub?scriptor|suscrito|subscrev(a|er)|subscri[cç][aã]o|subscritor|subscriu/i,
  /abonnement|abonnemang|abonniere|abonnent|abbonament|abonament/i,
  // These must begin a word, unlike in `Lissabonner`.
  /(^|[^a-z])(abonn[eé]|abbonat[aeio]|abbonar[est]|abonad[ao]|abone)/i,
];
const DEMANDS = [
  /\bfor (paid |paying )?subscribers?\b/i,
  /\b(subscribers|for (\w+ )?members) only\b/i,
  /\b(subscribe|register) (\w+ )?to (read|keep reading|continue)\b/i,
  /\b(log|logged|sign|signed)[\s-]?in to continue reading\b/i,
  /\bto continue reading,/i,
];
/** The property of schema.org, with a boolean or a text as its value. */
const PAID = /\bisAccessibleForFree\W+false/i;

/** @type {(text: string, patterns: RegExp[]) => boolean} */
const says = (text, patterns) => patterns.some((pattern) => pattern.test(text));

/** Returns true in doubt, because a view without a depth does no harm to the mean. */
export function isTeaser(text, reader) {
  const boxes = ofStory(PAYWALL_BOX).filter((element) => element.scrollWidth > 0 && (element.innerText || exists("iframe", element)));
  // With more text, the elements are the paid part of the story, and the reader can see it.
  if (boxes.length > 0 && boxes.map((element) => element.innerText).join().length < SHORT_TEXT) return true;

  const around = (text.closest("article") || text).parentNode;
  // The site's menu is outside of `main`. A document has no `innerText` or `innerHTML`.
  const words = (text.closest("main") || around).innerText || text.innerText;
  // Styles may hide the rest of the story.
  const isShort = text.innerText.length < SHORT_TEXT || text.offsetHeight < SHORT_PIXELS;
  if (isShort && (exists(PAYWALL_CLASS) || says(around.innerHTML || words, OFFERS))) return true;

  // A subscriber sees the other signs in labels and menus.
  if (reader === "subscriber") return false;
  if (says(words, DEMANDS)) return true;
  const isPaid = all(LINKED_DATA).some((script) => PAID.test(script.textContent));
  return isPaid && (text.innerText.length < LONGEST_TEASER || says(words, OFFERS));
}
