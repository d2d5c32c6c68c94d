// Collects what a page says about itself. The edge decides what it means (src/story).

import { all, findStory, heading, ofStory } from "./elements.js";

/** Names of `meta` elements, and properties of schema.org with any prefix, that can describe a story. All others stay on the page, and so does `@context`. */
const META_NAMES = /^parsely-p|(title|author|creator|byl(ine)?|section|tags?|keywords|date|issued|published(_time)?)$/i;
const PROPERTIES = /(^|[:/])(^\d?\d?|@[^c]+|url|mainentity.*|publisher|(given|family)?name)$/i;
const STORY_PROPERTIES = /(^|[:/])(creator|headline|articlesection|author|keywords|date(created|published|posted)|uploaddate)$/i;
/** Plain elements, for themes without other markup. */
const ELEMENTS = {
  time: "abbr.published,time.published,time[pubdate]",
  date: "[class*=date],.published,time,[id*=dat],[class*=time]",
  author: ".author .fn,[itemprop~=author],[rel~=author],[itemprop~=author]>[itemprop~=name]",
  byline: "[class*=author],[class*=byline]",
  line: "[class*=meta],h1+*,#meta",
  section: ".taxonomy-category a,a[class*=-category],[rel~=category]",
  // Block themes mark categories as tags.
  tag: "[class^=tags] a,:not(.taxonomy-category)>[rel~=tag]:not([rel~=category])",
};
/** A checkout hides from search engines, or asks for a card. */
const FORM = "[autocomplete*=cc-],[content*=noindex]";
const ATTRIBUTES = "title|author|section|tags|published";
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
    for (const name of (element.getAttribute("property") + " " + element.name).split(" ")) {
      // A cut would spoil all the JSON of `parsely-page`.
      if (names.test(name)) pairs.push([name, /-page/i.test(name) ? element.content : content(element)]);
    }
  }
  return pairs;
}

function linkedData(script) {
  // Line breaks within texts are the most common fault.
  const json = script.textContent.replace(/\s+/g, " ");
  try {
    return JSON.parse(json, (name, value) => (PROPERTIES.test(name) || STORY_PROPERTIES.test(name) ? value : undefined));
  } catch (_) {
    // The edge may repair it. The body of the article would not fit.
    return json.replace(/"(\\.|[^"\\]){999,}"/g, '""');
  }
}

/** Returns the element with the name of a property's value. An `affiliation` within has its own name, but a `Role` repeats the property. */
function nameOf(element, property) {
  const isOwnName = (name) => name.parentNode.closest("[itemscope][itemprop],[itemprop*=" + property + "]").matches("[itemprop*=" + property + "]");
  return all("[itemprop~=name]", element).filter(isOwnName)[0] || element;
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
  const pairs = heading ? [[(heading.closest("article h1,main h1,h1.entry-title") ? "html:" : "loose:") + "heading", content(heading)]] : [];
  for (const name in ELEMENTS) {
    for (const element of ofStory(ELEMENTS[name])) {
      if (content(element).length < MAX_PLAIN_TEXT) pairs.push([(element.closest("article") ? "html:" : "loose:") + name, content(element)]);
    }
  }
  return pairs;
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

/** Returns the markup of the current page. `settings` has the attributes of the tracker's element. */
export function collect(page, settings) {
  const own = (part, values) => (isOwn(part, values, page) ? values : []);
  let room = MAX_MARKUP;
  // biome-ignore lint/suspicious/noAssignInExpressions: the script has a limit of 6 KB.
  const fits = (value) => JSON.stringify(value).length < room && (room -= JSON.stringify(value).length);
  const meta = [
    ...ATTRIBUTES.split("|").filter((name) => name in settings).map((name) => ["data-" + name, settings[name]]),
    ...(hasOwnTitle(page) ? [["html:title", document.title]] : []),
    ...metaElements(/^(og:site_|application-)name$/),
    ["html:kind", all(FORM)[0] ? "form" : ""],
    ...all("body").map((element) => ["html:class", element.className]),
    ...all("html").map((element) => ["html:lang", element.lang]),
    ...own("page", metaElements(/^og:(url|type)$/i)),
    ...own("meta", metaElements(META_NAMES)),
    ...own("html", plainElements()),
  ];
  const linked = () => all("[type*='ld+json']").map(linkedData).filter((script, at) => isOwn(at, script, page));
  // Titles or authors stay on the device if their attribute is empty, because they may be private.
  const isWithheld = (name) => (settings.title === "" && /-page|head|title/i.test(name)) || (settings.author === "" && /-page|author|creator|byl|:line|(^|[:/])(given|family)?name/i.test(name));
  const markup = () => ({
    meta: meta.filter(fits).filter((pair) => !pair[1] || !isWithheld(pair[0])),
    // Like `parsely-page`, a script that could not be parsed may have both.
    linked: linked().filter(fits).filter((script) => script === Object(script) || !isWithheld("-page")),
    items: own("items", microdata()).filter(fits),
  });
  return JSON.parse(JSON.stringify(markup()), function (name, value) {
    return isWithheld(/name/i.test(name) && /Page|Article|Posting/.test(this["@type"]) ? "title" : name) ? undefined : value;
  });
}
