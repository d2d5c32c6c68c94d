// Collects what a page says about itself. The edge decides what it means (src/story).

import { LINKED_DATA, MAIN_HEADING, all, article, exists, findStory, heading, isOfStory, markedText, ofStory } from "./elements.js";
import { isTeaser } from "./paywall.js";

/** Names of `meta` elements, and properties of schema.org with any prefix, that can describe a story. All others stay on the page, and so does `@context`. */
const META_NAMES = /(^parsely-page|title|author|creator|byl|byline|section|tags?|keywords|date|issued|published|published_time)$/i;
const STORY_PROPERTIES = /(^|[:/])(headline|author|creator|articleSection|keywords|datePublished|dateCreated|datePosted|uploadDate|wordCount)$/i;
const NAME_PROPERTIES = /(^|[:/])(name|givenName|familyName)$/i;
const LINK_PROPERTIES = /(^|[:/])(url|mainEntity|mainEntityOfPage|publisher)$/i;
/** Keys that hold JSON-LD together: its keywords, the first hundred places of a list, and the empty key of the root. */
const STRUCTURE = /^(@graph|@type|@id|@value|\d{1,2}|)$/;
/** This `meta` element has JSON with all facts of a story. */
const PARSELY_PAGE = /^parsely-page$/i;
/** Collected names under which a title or an author may stand. */
const TITLE_NAMES = /title|headline|heading/i;
const AUTHOR_NAMES = /author|creator|byline|byl$|:line$/i;
/** Plain elements, for themes without other markup. */
const ELEMENTS = {
  time: "abbr.published,time.published,time[pubdate]",
  date: "time,.published,[class*=date],[class*=time],[id*=date],[id*=datum],#data,#dato,#metadata",
  author: ".author .fn,[itemprop~=author],[rel~=author],[itemprop~=author]>[itemprop~=name]",
  byline: "[class*=author],[class*=byline]",
  line: "[class*=meta],h1+*,#meta",
  section: ".taxonomy-category a,a[class*=-category],[rel~=category]",
  // Block themes mark categories as tags.
  tag: "[class^=tags] a,:not(.taxonomy-category)>[rel~=tag]:not([rel~=category])",
};
const ATTRIBUTES = ["title", "author", "section", "tags", "published", "words"];
/** Chinese and Japanese have no spaces, and about two characters in a word. */
const WORD = /[\u3040-\u9fff]{1,2}|[^\s\u3040-\u9fff]+/g;
const MAX_TEXT = 1e3;
/** A plain element with more text is a box, and not a value. */
const MAX_PLAIN_TEXT = 200;
/** A closing page must be able to send an event with its markup. */
const MAX_MARKUP = 16e3;

/** Latest content of each part of the markup, and the page on which it appeared. */
const contents = {};
const firstPages = {};

function content(element) {
  const text = element.getAttribute("content") || element.getAttribute("datetime") || (element.matches("abbr") && element.getAttribute("title")) || element.textContent;
  return text.replace(/\s+/g, " ").slice(0, MAX_TEXT);
}

function metaElements(names) {
  const pairs = [];
  for (const element of all("meta")) {
    for (const name of `${element.getAttribute("property") || ""} ${element.name}`.split(" ")) {
      // A cut would spoil all the JSON of `parsely-page`.
      if (names.test(name)) pairs.push([name, PARSELY_PAGE.test(name) ? element.content : content(element)]);
    }
  }
  return pairs;
}

/** Returns true if the page hides from search engines or asks for a card, as a checkout does. */
function isForm() {
  return exists("[autocomplete*=cc-]") || metaElements(/robots|googlebot|bingbot/i).some(([, rules]) => rules.includes("noindex"));
}

function linkedData(script) {
  const isKept = (name) => [STRUCTURE, STORY_PROPERTIES, NAME_PROPERTIES, LINK_PROPERTIES].some((names) => names.test(name));
  // Line breaks within texts are the most common fault.
  const json = script.textContent.replace(/\s+/g, " ");
  try {
    return JSON.parse(json, (name, value) => (isKept(name) ? value : undefined));
  } catch (_) {
    // The edge may repair it. The body of the article would not fit.
    return json.replace(/"(\\.|[^"\\])*"/g, (text) => (text.length > MAX_TEXT ? '""' : text));
  }
}

/** Returns the element with the name of a property's value. An `affiliation` within has its own name, but a `Role` repeats the property. */
function nameOf(element, property) {
  const isOwnName = (name) => name.parentNode.closest(`[itemscope][itemprop],[itemprop*=${property}]`).matches(`[itemprop*=${property}]`);
  return all("[itemprop~=name]", element).find(isOwnName) || element;
}

/** Returns microdata in the form of JSON-LD. */
function microdata() {
  const things = new Map();
  for (const element of all("* [itemprop]")) {
    const scope = element.parentNode.closest("[itemtype]");
    const thing = things.get(scope) || { "@type": scope ? scope.getAttribute("itemtype") : undefined };
    for (const name of element.getAttribute("itemprop").split(/[ :/]/)) {
      if (!STORY_PROPERTIES.test(name) || element.closest("[itemtype*=Comment],[itemprop=review]")) continue;
      thing[name] = [...(thing[name] || []), content(nameOf(element, name))];
      things.set(scope, thing);
    }
  }
  return [...things.values()];
}

function plainElements() {
  findStory();
  const pairs = heading ? [[heading.closest(MAIN_HEADING) ? "html:heading" : "loose:heading", content(heading)]] : [];
  for (const name in ELEMENTS) {
    for (const element of ofStory(ELEMENTS[name])) {
      const text = content(element);
      if (text.length < MAX_PLAIN_TEXT) pairs.push([element.closest("article") ? `html:${name}` : `loose:${name}`, text]);
    }
  }
  return pairs;
}

/** Returns the number of words in the paragraphs of the story; 0 for a teaser, which does not tell it. */
function countWords(reader) {
  const text = markedText() || article;
  if (!text || isTeaser(text, reader)) return 0;
  const paragraphs = all("p", text).filter((element) => isOfStory(element) && !element.closest("figure"));
  return (paragraphs.map((element) => element.textContent).join(" ").match(WORD) || []).length;
}

/** Returns true if a part of the markup appeared on this page. Single-page apps keep that of an earlier page, for a moment or for good. */
function isOwn(part, value, page) {
  const json = JSON.stringify(value);
  if (contents[part] !== json) firstPages[part] = page;
  contents[part] = json;
  return firstPages[part] === page;
}

export function hasOwnTitle(page) {
  return isOwn("title", document.title, page) && !/^(loading[.… ]*)?$/i.test(document.title);
}

/** Removes the titles or the authors if their attribute is empty, because they may be private. */
function withoutWithheld({ meta, linked, items }, settings) {
  const hidesTitle = settings.title === "";
  const hidesAuthor = settings.author === "";
  if (!hidesTitle && !hidesAuthor) return { meta, linked, items };
  const isWithheld = (name) => PARSELY_PAGE.test(name) || (hidesTitle && TITLE_NAMES.test(name)) || (hidesAuthor && AUTHOR_NAMES.test(name));
  const markup = {
    meta: meta.filter(([name, text]) => !text || !isWithheld(name)),
    // Like `parsely-page`, a script that could not be parsed may have both.
    linked: linked.filter((script) => typeof script !== "string"),
    items,
  };
  return JSON.parse(JSON.stringify(markup), function (name, value) {
    if (!NAME_PROPERTIES.test(name)) return isWithheld(name) ? undefined : value;
    // The name of a page is its title, and any other name may be that of an author.
    const isHidden = /Page|Article|Posting/.test(this["@type"]) ? hidesTitle : hidesAuthor;
    return isHidden ? undefined : value;
  });
}

/** Returns the markup of the current page. `settings` has the attributes of the tracker's element. */
export function collect(page, settings, reader) {
  const own = (part, values) => (isOwn(part, values, page) ? values : []);
  let room = MAX_MARKUP;
  function fits(value) {
    const size = JSON.stringify(value).length;
    if (size >= room) return false;
    room -= size;
    return true;
  }
  const meta = [
    ...ATTRIBUTES.filter((name) => name in settings).map((name) => [`data-${name}`, settings[name]]),
    ...(hasOwnTitle(page) ? [["html:title", document.title]] : []),
    ...metaElements(/^(og:site_name|application-name)$/),
    ["html:kind", isForm() ? "form" : ""],
    ...(document.body ? [["html:class", document.body.className]] : []),
    ["html:lang", document.documentElement.lang],
    ...own("page", metaElements(/^og:(url|type)$/i)),
    ...own("meta", metaElements(META_NAMES)),
    ...own("html", plainElements()),
    // Rounded, so that the readers of a page send the same markup, which an edge then reads once.
    ...own("words", [countWords(reader)]).filter(Boolean).map((words) => ["html:words", String(words - (words % 100) + 50)]),
  ];
  const linked = all(LINKED_DATA).map(linkedData).filter((script, at) => isOwn(at, script, page));
  const items = own("items", microdata());
  return withoutWithheld({ meta: meta.filter(fits), linked: linked.filter(fits), items: items.filter(fits) }, settings);
}
