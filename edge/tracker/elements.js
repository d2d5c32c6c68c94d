// Finds the story among the elements of a page, for themes without other markup.

/** Boxes that belong to something else than the story, unless they hold its heading. */
const BOXES = "aside,nav,.widget,.sidebar,.wp-block-post,[id*=sidebar],[id*=footer],[id^=comment],[class^=comment],[class*=related],[itemtype*=Comment],[itemprop=review]";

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
  const box = element.closest(boxes);
  return !box || box === article || box.contains(heading);
}

export function findStory() {
  const headings = (selector) => all(selector).filter((element) => element.textContent.trim() && !leadsAway(element));
  // The site's name comes before the headline.
  heading = headings("main h1,article h1,h1.entry-title")[0] || headings("h1,h2").filter((element) => document.title.includes(element.textContent.trim())).pop() || headings("h1")[0];
  const articles = all("article").filter((element) => isOutside(element, BOXES) && !leadsAway(all("h1,h2,h3", element)[0]));
  article = (heading && heading.closest("article")) || (!articles[1] && articles[0]);
}

/** Returns the elements within the story's `article`, or else those that nothing else claims. */
export function ofStory(selector) {
  const elements = all(selector).filter((element) => isOutside(element, BOXES) && isOutside(element, "article"));
  const inner = elements.filter((element) => element.closest("article"));
  return inner[0] ? inner : elements.filter((element) => !element.closest("footer:not([class*=entry])"));
}
