// Finds the story among the elements of a page, for themes without other markup.

/** Boxes that belong to something else than the story, unless they hold its heading. */
const BOXES = "nav,#footer,body>footer,.site-footer,.sidebar,.widget,[itemtype*=Comment],#sidebar,.wp-block-post,aside:not(.tags),[class^=comment],#comments,[class*=related],[itemprop=review]";
const MAX_ELEMENTS = 50;

/** Main heading and `article` of the page, as `findStory` saw them last. */
export let heading;
export let article;

/** @returns {any[]} */
export function all(selector, parent = document) {
  return [...parent.querySelectorAll(selector)];
}

/** Returns true for the heading of a teaser, and for a site's name that links to its home page. */
function leadsAway(element) {
  const link = element && (element.closest("a") || all("a", element)[0]);
  return link && link.pathname !== location.pathname;
}

function isOutside(element, boxes) {
  return !element.closest(boxes) || element.closest(boxes) === article || element.closest(boxes).contains(heading);
}

export function findStory() {
  const headings = (selector) => all(selector).filter((element) => element.textContent.trim() && !leadsAway(element));
  // The site's name comes before the headline.
  heading = headings("article h1,main h1,h1.entry-title")[0] || headings("h1,h2,h3").filter((element) => document.title.includes(element.textContent.trim())).pop() || headings("h1")[0];
  const articles = all("article").filter((element) => isOutside(element, BOXES) && !leadsAway(all("h1,h2,h3", element)[0]));
  article = (heading && heading.closest("article")) || (!articles[1] && articles[0]);
}

/** Returns the elements that belong to no box and to no other article. */
export function ofStory(selector) {
  // Of nested elements, the inner one has the value alone.
  const elements = all(selector).filter((element) => isOutside(element, BOXES) && isOutside(element, "article") && !all(selector, element)[0]);
  return elements.slice(0, MAX_ELEMENTS);
}
