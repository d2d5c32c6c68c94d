// Measures how far a story is read. It needs the layout and the text of the page, which the edge never gets.
// biome-ignore-all lint/performance/useDomNodeTextContent: a hidden box is no pane.

import { all, article, findStory, heading, markedText } from "./elements.js";
import { isTeaser } from "./paywall.js";

/** Height of a layout that scrolls in a pane, in screens. Its header may come on top of a whole screen. */
const MAX_FRAME = 1.3;

/** Element whose height is that of the story; false for a teaser, and undefined until it is found. */
let story;
/** Headline of the story that was measured last, in any view. */
let headline;
/** Boxes that may cut off the story. */
let frames = [];
/** Pixels of the story that have been on the screen. A percentage would not hold, because late images make a story longer. */
let seen = 0;
let depth = 0;
let sentDepth = 0;

export function resetDepth() {
  story = undefined;
  seen = depth = sentDepth = 0;
}

/** Returns true if a box fills the middle of the screen, or of a lower page, as a pane without the headline does. Menus are at a side, and listings are lower. */
function fillsMiddle(element) {
  const isHigh = element.offsetHeight > Math.min(innerHeight, document.documentElement.offsetHeight) / 2;
  if (!isHigh) return false;
  const { left, right } = element.getBoundingClientRect();
  return left < innerWidth / 2 && right > innerWidth / 2;
}

/** Returns the new value of `story`, and finds the frames. */
function findText(reader) {
  // A short article far below the headline is a card, such as that of the author.
  const isCard = () => heading && article.getBoundingClientRect().top - heading.getBoundingClientRect().top > article.scrollHeight + innerHeight;
  const outer = markedText() || (article && !isCard() && article) || all("main").filter((element) => element.scrollHeight).pop() || all("main").pop() || document.documentElement;
  if (!outer.scrollHeight) {
    // A script has replaced the article.
    findStory();
    return undefined;
  }
  if (isTeaser(outer, reader)) {
    seen = depth = 0;
    return false;
  }
  const isShort = outer.scrollHeight < MAX_FRAME * innerHeight;
  const mayHoldStory = (element) => element.contains(outer) || element.contains(heading) || (isShort && outer.contains(element) && fillsMiddle(element));
  // A high box that cuts off only a little hides decoration.
  const isFrame = (element) => element.scrollHeight > element.offsetHeight * (element.offsetHeight < MAX_FRAME * innerHeight ? 1 : MAX_FRAME) && getComputedStyle(element).overflowY !== "visible";
  const holders = all("*").filter(mayHoldStory);
  frames = holders.filter(isFrame);
  // What a higher box within the story cuts off is decoration.
  const panes = frames.filter((element) => element.offsetHeight < MAX_FRAME * innerHeight && outer.contains(element) && element.innerText);
  const isLong = (element) => element.scrollHeight > MAX_FRAME * outer.scrollHeight;
  // A script may scroll hidden content, but a little of it is the rest of a picture.
  const scrolls = (element) => isShort && getComputedStyle(element).overflowY !== "hidden";
  const text = panes.find(isLong) || panes.find(scrolls) || outer;
  // For smooth scrolling, a script moves a wrapper within the pane.
  return holders.filter((element) => element.closest("body *") && element.scrollHeight === text.scrollHeight).pop() || text;
}

/** Returns the place on the screen below which the story is cut off. The `overflow` of the root and of the body is mostly that of the window. */
function lowerEdge() {
  return Math.min(innerHeight, ...frames.filter((element) => element.closest("body *") && element.contains(story)).map((element) => element.getBoundingClientRect().bottom));
}

/** The root tells how far the window has scrolled, which its position includes. */
const scrolledWithin = () => (story.scrollTop === scrollY ? 0 : story.scrollTop);

function heightWithoutComments() {
  const comments = story.querySelector("#comments");
  return story.scrollHeight - ((comments && comments.offsetHeight) || 0);
}

/** Notes how much of the story has been on the screen. */
export function noteDepth(reader, isScrolling) {
  // An offer may come late, or go with a sign-in. The search is too slow for each step of scrolling, which keeps the last result.
  if (!isScrolling || story === undefined) story = findText(reader);
  if (!story || !story.scrollHeight) return;
  const { top } = story.getBoundingClientRect();
  const shownHeadline = (heading || story).textContent;
  // An endless page still has the story of the view before. Only at its top can the same headline be that of a new view.
  const isAtTop = top >= 0 && scrollY === 0;
  if (depth === 0 && shownHeadline === headline && !isAtTop) return;
  headline = shownHeadline;
  seen = Math.max(seen, lowerEdge() - top + scrolledWithin());
  depth = Math.round(Math.min(seen / heightWithoutComments(), 1) * 100) || 1;
}

/** Returns the dimension with the first and the last quarter mark that the view has passed since `takeDepth`, like "50-75". */
export function passedMarks() {
  const first = sentDepth && sentDepth - (sentDepth % 25) + 25;
  if (depth && depth >= first) return { depth_marks: `${first}-${depth - (depth % 25)}` };
}

/** Returns the values for the depth since the last call. Gains add up to the depth of the view, in any order. */
export function takeDepth() {
  const sent = sentDepth;
  if (depth > sent) {
    sentDepth = depth;
    return { depth_gain: depth - sent, depth_start: sent === 0 ? 1 : 0 };
  }
}
