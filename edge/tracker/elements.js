// Finds the story among the elements of a page, for themes without other markup.

/** Boxes that belong to something else than the story, unless they hold its heading. */
const BOXES = [
  "nav, aside:not(.tags), #sidebar, .sidebar, .widget",
  "body > footer, #footer, .site-footer",
  "#comments, [class^=comment], [itemtype*=Comment], [itemprop=review]",
  "[class*=related], .wp-block-post",
].join();
/** Headings that the markup marks as that of the story. */
export const MAIN_HEADING = "article h1, main h1, h1.entry-title";
export const LINKED_DATA = "script[type*='ld+json']";
const MAX_ELEMENTS = 50;

/** Main heading and `article` of the page, as `findStory` saw them last. */
export let heading;
export let article;

/**
 * @param {string} selector
 * @param {ParentNode} parent
 * @returns {any[]}
 */
export function all(selector, parent = document) {
  return [...parent.querySelectorAll(selector)];
}

/** @param {string} selector */
export function exists(selector, parent = document) {
  return parent.querySelector(selector) !== null;
}

/** Returns true for the heading of a teaser, and for a site's name that links to its home page. */
function leadsAway(element) {
  const link = element && (element.closest("a") || element.querySelector("a"));
  return link && link.pathname !== location.pathname;
}

function isOutside(element, boxes) {
  const box = element.closest(boxes);
  return !box || box === article || box.contains(heading);
}

export function findStory() {
  const headings = (selector) => all(selector).filter((element) => element.textContent.trim() && !leadsAway(element));
  // The site's name comes before the headline.
  heading = headings(MAIN_HEADING)[0] || headings("h1,h2,h3").filter((element) => document.title.includes(element.textContent.trim())).pop() || headings("h1")[0];
  const articles = all("article").filter((element) => isOutside(element, BOXES) && !leadsAway(element.querySelector("h1,h2,h3")));
  article = (heading && heading.closest("article")) || (articles.length === 1 && articles[0]);
}

/** Returns true if an element belongs to no box and to no other article. */
export function isOfStory(element) {
  return isOutside(element, BOXES) && isOutside(element, "article");
}

/** Returns the element that the theme marks as the text of the story. Several are the teasers of a list, or the parts of a story. */
export function markedText() {
  const texts = ofStory(".entry-content,[itemprop=articleBody]");
  return texts.length === 1 && texts[0];
}

/** Returns the elements of the story that match a selector. */
export function ofStory(selector) {
  // Of nested elements, the inner one has the value alone.
  const elements = all(selector).filter((element) => isOfStory(element) && !exists(selector, element));
  return elements.slice(0, MAX_ELEMENTS);
}
