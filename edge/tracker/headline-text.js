// Finds the headline within a link, and replaces it. Only texts change, and their nodes stay, because a framework may own them.

import { all } from "./elements.js";

const HEADINGS = "h1,h2,h3,h4,h5,h6,[role=heading]";
const HEADLINE_CLASS = "[class*=headline],[class*=Headline]";
/** Such elements are a part of the sentence around them. One with a class is a kicker or a badge. */
const EMPHASIS = "em:not([class]),i:not([class]),b:not([class]),strong:not([class])";
/** Elements whose texts readers do not see. */
const UNSEEN = "style,script,noscript,svg";

/** @param {Node} node */
export const plainText = (node) => node.textContent.trim().replace(/\s+/g, " ");

/** @type {<Item extends Node>(nodes: Item[]) => Item} */
const longest = (nodes) => nodes.reduce((best, node) => (plainText(node).length > plainText(best).length ? node : best));

/** @param {Element} element */
function textsOf(element) {
  const texts = [];
  const walker = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) texts.push(walker.currentNode);
  return texts.filter((text) => plainText(text) && !text.parentElement.closest(UNSEEN));
}

/**
 * Returns the element with the headline. A picture, "Read more" or a number of comments has none.
 * @param {HTMLAnchorElement | HTMLAreaElement} link
 * @param {string[]} known The story's own headline, and the tested ones. A carousel may have copied a link with one of these.
 */
export function findHeadline(link, known) {
  const marked = [...all(HEADINGS, link), ...all(HEADLINE_CLASS, link)];
  const isKnown = (element) => known.some((text) => plainText(element).includes(text));
  const exact = [...marked, link].find((element) => known.includes(plainText(element)));
  // Other links to a part of the story have the heading of that part.
  if (exact || link.hash) return exact;
  const candidates = (marked.length > 0 ? marked : [link].filter(() => link.closest(HEADINGS) || link.matches(HEADLINE_CLASS))).filter((element) => textsOf(element).length > 0);
  return candidates.find(isKnown) || (candidates.length > 0 ? longest(candidates) : undefined);
}

/**
 * Replaces the longest text of an element, and the rest of its sentence.
 * @param {Element} element
 * @param {string} headline
 */
export function writeHeadline(element, headline) {
  const texts = textsOf(element);
  if (texts.length === 0) return;
  const sentenceOf = (node) => (node.parentNode !== element && node.parentNode.matches(EMPHASIS) ? sentenceOf(node.parentNode) : node.parentNode);
  const parent = sentenceOf(longest(texts));
  const sentence = texts.filter((text) => sentenceOf(text) === parent);
  const target = sentence.find((text) => text.parentNode === parent) || sentence[0];
  // The white space separates the headline from a kicker.
  for (const text of sentence) text.nodeValue = text === target ? text.nodeValue.replace(/\S([\s\S]*\S)?/, () => headline) : "";
}
