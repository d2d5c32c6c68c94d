//! Markup of a page as the tracker sends it, and the order of sources for each part of a story.
//!
//! `{"meta": [[name, content]], "linked": [JSON-LD], "items": [microdata in the form of JSON-LD]}`. Beside the page's `meta` elements, `meta` has
//! the tracker's attributes as `data-NAME`, and the texts of plain elements as `html:NAME`. A plain element outside of
//! the story's `article` is `loose:NAME`. `html:class` has the classes of the body. `html:kind` is `form` for a page that
//! looks like a checkout, and else empty. `html:words` is the number of words in the paragraphs of the story.

use super::dates::{DateReader, Permalink, is_near};
use super::things::{Class, PageIdentity, Things};
use super::{Story, byline, checkout};
use Source::{Articles, Meta, Others};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use tidemark_model::data::events::list::{ListDimension, MAX_GROUPED_ITEMS, SEPARATOR, is_full_name};
use tidemark_model::data::web::story::date::Publication;
use tidemark_model::data::web::story::headline::{SiteNames, as_heading, as_last_heading, is_home, path};
use tidemark_model::data::web::story::text::{folded, is_name, readable, shortened};
use tidemark_model::data::web::story::{length, names};
use unicode_normalization::{UnicodeNormalization as _, is_nfc};

/// Places to look for a value. Each has names with spaces between them, in the order of preference.
#[derive(Clone, Copy)]
enum Source {
    /// Properties of articles in JSON-LD.
    Articles(&'static str),
    Meta(&'static str),
    /// Properties of microdata, and of other types in JSON-LD.
    Others(&'static str),
}

const TITLE: &[Source] = &[
    Articles("headline"),
    Meta("parsely-title og:title"),
    Others("headline"),
    Articles("name"),
    Meta("twitter:title citation_title sailthru.title html:title"),
];
const AUTHOR: &[Source] = &[Articles("author creator"), Meta("parsely-author")];
/// Templates often have the site's owner or designer here.
const PAGE_AUTHOR: &[Source] = &[Meta("author")];
const OTHER_AUTHOR: &[Source] = &[
    Meta("article:author og:article:author"),
    Others("author creator"),
    Meta("byl byline dc.creator dcterms.creator citation_author sailthru.author"),
];
const SECTION: &[Source] = &[
    Articles("articleSection"),
    Meta("parsely-section article:section og:article:section"),
    Others("articleSection"),
    Meta("prism.section section"),
];
const TAG: &[Source] =
    &[Articles("keywords"), Meta("parsely-tags article:tag og:article:tag"), Others("keywords")];
const PUBLISHED: &[Source] = &[
    Articles("datePublished"),
    Meta(
        "parsely-pub-date article:published_time og:article:published_time og:published_time article:published",
    ),
    Others("datePublished uploadDate datePosted"),
    Articles("dateCreated"),
    Meta(
        "datepublished pubdate pub_date publishdate publish-date publish_date dc.date.issued dcterms.issued",
    ),
    Meta("citation_publication_date sailthru.date html:published"),
];
const WORDS: &[Source] = &[Articles("wordCount"), Others("wordCount"), Meta("html:words")];

/// Other pages than articles have the time of their last change here.
const ARTICLE_PUBLISHED: &[Source] = &[Meta("date dc.date dcterms.date")];

/// A post has a line with its date and author above or below its text. Further ones are those of other posts.
const MAX_LINES: usize = 2;
/// Length of a heading that may name the topic of a list.
const MAX_TOPIC_WORDS: usize = 3;
/// Limit for the times of one kind of source that need a search.
const MAX_TIMES: usize = 16;

/// Fields of the JSON in `parsely-page`, with the elements that they stand for.
const PARSELY_PAGE: [(&str, &str); 6] = [
    ("title", "parsely-title"),
    ("authors", "parsely-author"),
    ("author", "parsely-author"),
    ("section", "parsely-section"),
    ("tags", "parsely-tags"),
    ("pub_date", "parsely-pub-date"),
];

#[derive(Default, Deserialize)]
#[serde(default)]
struct Collected {
    meta: Vec<(String, String)>,
    linked: Vec<Value>,
    items: Value,
}

pub(super) struct Markup {
    meta: Vec<(String, String)>,
    linked: Things,
    items: Things,
}

impl Markup {
    pub(super) fn parse(json: &str) -> Self {
        // Some editors write an accent as a character of its own, which would make two authors of one.
        let composed: Option<String> = (!is_nfc(json)).then(|| json.nfc().collect());
        let json = composed.as_deref().unwrap_or(json);
        let Collected { meta, linked, items } = serde_json::from_str(json).unwrap_or_default();
        let mut markup = Self { meta, linked: Things::new(json.len()), items: Things::new(json.len()) };
        for script in linked {
            markup.linked.add_script(script);
        }
        markup.items.add(items);
        let parsely: Option<Value> =
            markup.contents("parsely-page").find_map(|json| serde_json::from_str(json).ok());
        if let Some(page) = parsely {
            for (field, name) in PARSELY_PAGE {
                markup.meta.extend(
                    markup.linked.texts(&page, field).into_iter().map(|text| (name.to_owned(), text)),
                );
            }
        }
        markup
    }

    pub(super) fn story(&self, site: &str, url: &str) -> Story {
        let page = OwnMarkup::new(self, url);
        let site_names = page.site_names(site, url);
        let title = shortened(&page.headline(&site_names)).to_owned();
        let says_not_found = site_names.says_not_found(&title);
        let published = page.published(says_not_found);
        let is_story = published.is_some();
        let mut tags = page.tags(&site_names, is_story);
        // Some templates fill the keywords with the headline.
        tags.retain(|tag| *tag != title || is_topic(tag));
        Story {
            title,
            says_not_found,
            has_ambiguous_time: !is_story && page.has_ambiguous_time(),
            author: names::join(ListDimension::Author, &page.authors(&site_names, is_story)),
            section: shortened(&page.section(is_story).unwrap_or_default()).to_owned(),
            tag: names::join(ListDimension::Tag, &tags),
            published_at: published.map(|time| time.to_string()).unwrap_or_default(),
            length: length::band(page.words(is_story).unwrap_or_default()),
        }
    }

    /// Returns true if the page looks like a step of a purchase, and its theme does not call it a post.
    fn is_checkout(&self, url: &str) -> bool {
        let titles = self
            .contents("html:title")
            .filter_map(|title| title.split(['|', '–']).next()?.split(" - ").next());
        let mut names = titles.chain(self.contents("html:heading")).chain(self.contents("loose:heading"));
        !self.is_called_post()
            && (self.has("html:kind", "form") || checkout::is_in_address(url) || names.any(checkout::is_name))
    }

    /// WordPress tells the kind of a page in the classes of its body.
    fn classes(&self) -> impl Iterator<Item = &str> {
        self.contents("html:class").flat_map(str::split_whitespace)
    }

    fn is_called_post(&self) -> bool {
        self.classes().any(|class| class == "single") && !self.is_called_other_page()
    }

    fn is_called_other_page(&self) -> bool {
        self.classes()
            .any(|class| matches!(class, "archive" | "single-product") || class.contains("page-id-"))
    }

    fn has(&self, name: &str, content: &str) -> bool {
        self.contents(name).any(|each| each.trim().eq_ignore_ascii_case(content))
    }

    fn contents(&self, name: &str) -> impl Iterator<Item = &str> {
        self.meta
            .iter()
            .filter(move |(key, _)| key.trim().eq_ignore_ascii_case(name))
            .map(|(_, content)| content.as_str())
    }

    fn texts(&self, name: &str) -> Vec<String> {
        let mut texts: Vec<String> = self.contents(name).map(readable).filter(|text| is_name(text)).collect();
        texts.dedup();
        texts
    }

    /// Returns the items of one of the tracker's attributes. An empty attribute has none, and still replaces the markup.
    fn attribute(&self, name: &str) -> Option<Vec<String>> {
        let items = self.contents(name).next()?.split(SEPARATOR);
        Some(items.map(readable).filter(|item| !item.is_empty()).collect())
    }
}

/// Markup without the things that belong to other pages.
struct OwnMarkup<'a> {
    markup: &'a Markup,
    articles: Vec<&'a Value>,
    others: Vec<&'a Value>,
    /// Last part of the address, folded and without an ending like `.html`.
    slug: String,
    is_home: bool,
    /// False for the home page, and for what the theme calls a static page, an archive or a product.
    may_be_post: bool,
    /// True if a time counts although the markup does not call it that of an article.
    takes_any_time: bool,
    dates: DateReader,
}

impl<'a> OwnMarkup<'a> {
    fn new(markup: &'a Markup, url: &str) -> Self {
        let titles = ["og:title", "html:title"].into_iter().filter_map(|name| markup.contents(name).next());
        let addresses = [url].into_iter().chain(markup.contents("og:url").next());
        let may_be_post = !is_home(url) && !markup.is_called_other_page();
        let takes_any_time = may_be_post && !markup.is_checkout(url);
        let page = PageIdentity {
            paths: addresses.map(|address| path(address).to_owned()).collect(),
            is_home: is_home(url),
            titles: titles.map(|title| folded(&readable(title))).collect(),
            denies_article: markup.has("og:type", "website"),
            // Yoast calls a checkout an article, too.
            claims_article: markup.has("og:type", "article") && takes_any_time,
        };
        let mut others = markup.items.own(Class::Article, &page);
        let articles = markup.linked.own(Class::Article, &page);
        let is_list = articles.is_empty() && markup.linked.has_articles();
        for class in [Class::OtherWork].into_iter().chain((!is_list).then_some(Class::Page)) {
            others.extend(markup.linked.own(class, &page));
            others.extend(markup.items.own(class, &page));
        }
        let language = markup.texts("html:lang").concat().to_ascii_lowercase().replace('_', "-");
        let dates = DateReader { permalink: Permalink::parse(url), language };
        let file = path(url).rsplit('/').next().unwrap_or_default();
        let slug = folded(file.rsplit_once('.').map_or(file, |(stem, _)| stem));
        Self { markup, articles, others, slug, is_home: page.is_home, may_be_post, takes_any_time, dates }
    }

    /// Returns the texts of each place.
    fn candidates(&self, sources: &[Source]) -> impl Iterator<Item = Vec<String>> {
        sources.iter().flat_map(move |&source| {
            let (things, names) = match source {
                Articles(names) => (&self.articles, names),
                Others(names) => (&self.others, names),
                Meta(names) => {
                    return names.split(' ').map(|name| self.markup.texts(name)).collect::<Vec<_>>();
                }
            };
            names
                .split(' ')
                .flat_map(|name| things.iter().map(move |thing| self.markup.linked.texts(thing, name)))
                .collect()
        })
    }

    /// Returns true if the theme or the address says that the page is a single post.
    fn is_post(&self) -> bool {
        self.markup.is_called_post() || self.dates.permalink.is_some()
    }

    /// Returns the texts of the plain elements of a name.
    fn plain(&self, name: &str, takes_loose: bool) -> Vec<String> {
        if !self.may_be_post {
            return Vec::new();
        }
        let texts = self.markup.texts(&format!("html:{name}"));
        let takes_loose = takes_loose || self.is_post() || self.has_links_of_one_post("loose:section");
        if texts.is_empty() && takes_loose { self.markup.texts(&format!("loose:{name}")) } else { texts }
    }

    /// Returns true for links to categories or tags below a headline. A list repeats them, or has one of them as its heading.
    fn has_links_of_one_post(&self, name: &str) -> bool {
        let Some(heading) =
            self.markup.contents("html:heading").chain(self.markup.contents("loose:heading")).next()
        else {
            return false;
        };
        let topic = folded(heading.rsplit(':').next().unwrap_or(heading));
        let mut seen = BTreeSet::from([topic]);
        self.markup.contents(name).all(|link| seen.insert(folded(link))) && seen.len() > 1
    }

    fn authors(&self, site_names: &SiteNames<'_>, is_story: bool) -> Vec<String> {
        let read = |bylines: Vec<String>, split: fn(&str) -> Vec<String>| -> Vec<String> {
            bylines.iter().flat_map(|text| split(site_names.remove_from_byline(text))).collect()
        };
        if let Some(given) = self.markup.attribute("data-author") {
            return read(given, names::authors);
        }
        let [mut lists, of_page, mut others] = [AUTHOR, PAGE_AUTHOR, OTHER_AUTHOR].map(|sources| {
            self.candidates(sources).map(|bylines| read(bylines, byline::authors)).collect::<Vec<_>>()
        });
        // A list of teasers has several bylines.
        let takes_loose = is_story
            || self.markup.contents("loose:author").filter(|text| !text.trim().is_empty()).count() == 1;
        let visible =
            byline::without_mentions(read(self.plain("author", takes_loose), byline::visible_authors));
        let of_page = of_page.concat();
        let mut shown = visible.clone();
        if is_story && shown.is_empty() {
            let bylines = self.plain("byline", false);
            if !have_common_name(&of_page, &bylines) {
                shown = bylines.first().map(|line| byline::authors_in_line(line)).unwrap_or_default();
            }
        }
        if !has_full_name(&shown) || have_common_name(&of_page, &shown) {
            lists.push(of_page);
        }
        lists.append(&mut others);
        lists.push(visible.clone());
        if is_story || self.is_post() {
            // Later ones are those of photos, or parts of a biography.
            let mut bylines = self.plain("byline", true).into_iter().map(|text| {
                let names = byline::without_local_by(&text, &self.dates.language);
                read(vec![names.to_owned()], byline::visible_authors)
            });
            lists.extend(bylines.find(|people| !people.is_empty()));
            for name in ["line", "date"] {
                lists.extend(
                    self.plain(name, true).iter().take(MAX_LINES).map(|line| byline::authors_in_line(line)),
                );
            }
        }
        lists.retain(|list| !list.is_empty());
        let is_site = |list: &[String]| {
            list.iter().all(|name| site_names.contains(name) || byline::is_organization(name))
        };
        let Some(first) = lists.first() else { return Vec::new() };
        // A personal blog has the name of its author, so not any other text replaces the site's name.
        let people = lists.iter().find(|&list| !is_site(list) && (has_full_name(list) || *list == visible));
        people.filter(|_| is_site(first)).unwrap_or(first).clone()
    }

    fn section(&self, is_story: bool) -> Option<String> {
        if let Some(given) = self.markup.attribute("data-section") {
            return Some(names::first_section(given.first()?).to_owned());
        }
        let links = self.plain("section", is_story);
        let declared = self.candidates(SECTION).find(|sections| !sections.is_empty()).unwrap_or_default();
        match &declared[..] {
            [] => links.first().map(|link| link.trim_start_matches(['›', '»', ' ']).to_owned()),
            [only] if !links.contains(only) => Some(names::first_listed_section(only).to_owned()),
            [first, ..] => Some(names::first_section(first).to_owned()),
        }
    }

    fn tags(&self, site_names: &SiteNames<'_>, is_story: bool) -> Vec<String> {
        if let Some(given) = self.markup.attribute("data-tags") {
            return names::tags(given);
        }
        let links = self.plain("tag", is_story || self.has_links_of_one_post("loose:tag"));
        let mut lists: Vec<Vec<String>> = self.candidates(TAG).map(names::tags).collect();
        lists.extend(["news_keywords", "sailthru.tags"].map(|name| self.keywords(name, site_names)));
        lists.push(
            links
                .iter()
                .filter(|link| !link.ends_with(" »") || link.contains('«'))
                .map(|link| link.trim_start_matches('#').trim_matches([',', ' ']).to_owned())
                .collect(),
        );
        // Pages without a time of publication often have the keywords of the whole site.
        if is_story {
            lists.push(self.keywords("keywords", site_names));
        }
        lists.into_iter().find(|tags| !tags.is_empty()).unwrap_or_default()
    }

    /// Returns the tags of elements that each have a list. Of several, one that begins with the site's name is that of the whole site.
    fn keywords(&self, name: &str, site_names: &SiteNames<'_>) -> Vec<String> {
        let lists = self.markup.texts(name).into_iter().map(|list| names::tags(vec![list]));
        let (of_site, of_story): (Vec<_>, Vec<_>) =
            lists.partition(|tags| tags.first().is_some_and(|tag| site_names.contains(tag)));
        if of_story.is_empty() { of_site.concat() } else { of_story.concat() }
    }

    fn words(&self, is_story: bool) -> Option<u64> {
        if let Some(given) = self.markup.contents("data-words").next() {
            return length::parse_words(given);
        }
        // Templates write 0 for an unknown length.
        let counts = self.candidates(if is_story { WORDS } else { &[] }).flatten();
        counts.filter_map(|text| length::parse_words(&text)).find(|&words| words > 0)
    }

    fn published(&self, is_error: bool) -> Option<Publication> {
        if let Some(given) = self.markup.attribute("data-published")
            && let Some(time) = Publication::parse(given.first()?).or_else(|| self.dates.find(&given[0]))
        {
            return Some(time);
        }
        let declared = self.declared_times();
        Publication::first(declared.iter().cloned())
            .or_else(|| declared.iter().take(MAX_TIMES).find_map(|text| self.dates.find(text)))
            .or_else(|| self.plain_time().filter(|_| !is_error))
    }

    fn is_article(&self) -> bool {
        !self.articles.is_empty() || self.markup.has("og:type", "article")
    }

    /// Returns the texts that the markup calls a time of publication.
    fn declared_times(&self) -> Vec<String> {
        // Several times are those of a list.
        let only_time = Some(self.plain("time", true)).filter(|times| times.len() == 1);
        let last = self.candidates(if self.is_article() { ARTICLE_PUBLISHED } else { &[] });
        self.candidates(PUBLISHED).chain(only_time).chain(last).flatten().collect()
    }

    /// Returns the time of publication among elements that do not say what their time is, or else that in the address.
    fn plain_time(&self) -> Option<Publication> {
        let is_post = self.is_post() || !self.articles.is_empty();
        if !self.takes_any_time || (!is_post && self.markup.linked.has_articles()) {
            return None;
        }
        let mut times = self.times_in("date", MAX_TIMES);
        let is_in_article = !times.is_empty() && !self.markup.texts("html:date").is_empty();
        if !is_in_article && (is_post || self.is_article() || self.has_links_of_one_post("loose:section")) {
            // A date outside of the article may be that of today, in the site's header.
            let in_lines = self.times_in("line", MAX_LINES);
            if in_lines.first().is_some_and(|&line| !times.iter().any(|&time| is_near(line, time))) {
                times = in_lines;
            }
        }
        if let Some(permalink) = self.dates.permalink {
            let agreeing = times.iter().copied().find(|&time| permalink.agrees_with(time));
            return agreeing.or_else(|| permalink.day()).or(times.first().copied());
        }
        // Some themes show the update of a post first.
        if is_post && is_in_article && times.len() == 2 && !is_near(times[0], times[1]) {
            times.sort_by_key(|time| time.time());
        }
        // An update follows the publication, but a list begins with its latest story.
        let is_of_one_story = times.len() <= 2 && times.is_sorted_by_key(|time| time.time());
        times.first().copied().filter(|_| is_post || is_of_one_story).or_else(|| self.signed_time())
    }

    /// Returns the time in a line like `By Ann Lee on 12 March 2024` or `Published 12 March 2024`. A list has one in each teaser.
    fn signed_time(&self) -> Option<Publication> {
        let mut times = Vec::new();
        for name in ["byline", "line", "date"] {
            let lines = self.plain(name, true);
            // The lines after an unsigned one may be those of comments.
            if !lines.first().is_some_and(|line| is_signed(line)) {
                continue;
            }
            let signed = lines.iter().take(MAX_TIMES).filter(|line| is_signed(line));
            times.extend(signed.filter_map(|line| self.dates.find(line)));
        }
        let heading =
            self.markup.contents("html:heading").chain(self.markup.contents("loose:heading")).next()?;
        // A list with a single teaser has a short heading, like `Category: Local`.
        times.first().copied().filter(|_| !is_topic(heading) && times.len() == 1)
    }

    fn times_in(&self, name: &str, limit: usize) -> Vec<Publication> {
        self.plain(name, self.is_article())
            .iter()
            .take(limit)
            .filter(|text| name != "line" || !is_sentence(text))
            .filter_map(|text| self.dates.find(text))
            .collect()
    }

    fn has_ambiguous_time(&self) -> bool {
        let texts = [
            self.markup.texts("data-published"),
            self.declared_times(),
            self.plain("date", self.is_article()),
        ];
        texts.iter().flatten().any(|text| self.dates.is_ambiguous(text))
    }

    fn site_names<'s>(&self, site: &'s str, url: &str) -> SiteNames<'s> {
        let mut site_names = SiteNames::new(site, url);
        for name in self.markup.texts("og:site_name").into_iter().chain(self.markup.linked.site_names()) {
            site_names.add(&name);
        }
        for name in self.markup.texts("application-name").iter().take(1) {
            if !self.is_home && self.markup.texts("html:title").contains(name) {
                site_names.add_from_title(name);
            } else if !self.markup.texts("html:heading").contains(name) {
                site_names.add(name);
            }
        }
        site_names
    }

    fn headline(&self, site_names: &SiteNames<'_>) -> String {
        if let Some(given) = self.markup.attribute("data-title") {
            return given.concat();
        }
        // Some templates give each page the site's name in one place, and its headline in the next.
        let all: Vec<String> = self.candidates(TITLE).flatten().collect();
        let titles: Vec<&String> = all.iter().filter(|title| !site_names.contains(title)).collect();
        let headings = self.markup.texts("html:heading");
        let heading = headings.first().filter(|_| !self.is_home && !all.is_empty());
        let Some(title) = first_whole(&titles).or(heading).or(all.first()) else { return String::new() };
        // Old themes of WordPress have these words between the blog's name and the headline.
        let headline = site_names.remove_from(title.rsplit(" » Blog Archive » ").next().unwrap_or(title));
        let signed =
            headline.rsplit_once(" | ").filter(|(_, name)| !self.is_home && site_names.resembles(name));
        let heading = heading.filter(|heading| !site_names.contains(heading));
        self.repeated_heading(headline, site_names)
            .or(signed.map(|(start, _)| start))
            .or(heading.map(String::as_str).filter(|heading| self.has_unknown_ending(headline, heading)))
            .unwrap_or(headline)
            .to_owned()
    }

    /// Returns true if a post has only the title for its tab, with an ending that its heading lacks. That is mostly the blog's name.
    fn has_unknown_ending(&self, title: &str, heading: &str) -> bool {
        let ending = [" | ", " » ", " – ", " - "].into_iter().find_map(|mark| title.rsplit_once(mark));
        self.is_post()
            && self.articles.is_empty()
            && self.markup.has("html:title", title)
            && ending.is_some_and(|(_, ending)| !folded(heading).contains(&folded(ending)))
    }

    /// Returns the part of a title that the page shows as its heading.
    fn repeated_heading<'t>(&self, title: &'t str, site_names: &SiteNames<'_>) -> Option<&'t str> {
        let is_other = |heading: &String| !site_names.contains(heading);
        if let Some(heading) = self.markup.texts("html:heading").into_iter().find(is_other) {
            // A heading may end with a label like `Premium`.
            let unlabelled =
                heading.rsplit_once(' ').filter(|(_, last)| !folded(title).contains(&folded(last)));
            return as_heading(title, &heading)
                .or_else(|| as_last_heading(title, &heading).filter(|_| !self.is_home))
                .or_else(|| as_heading(title, unlabelled?.0));
        }
        // Outside of the article, a heading may be the site's name, which is mostly the short end of a title.
        let heading = self.markup.texts("loose:heading").into_iter().find(is_other)?;
        let names_page = !self.slug.is_empty() && self.slug == folded(&heading);
        as_heading(title, &heading)
            .or_else(|| {
                as_last_heading(title, &heading).filter(|end| names_page || 5 * end.len() > 3 * title.len())
            })
            .filter(|_| !self.is_home && !site_names.resembles(&heading))
    }
}

/// Returns the first title, unless it is the name of a file like `ferry-line-opens`, or a later one continues it after its `...`.
fn first_whole<'a>(titles: &[&'a String]) -> Option<&'a String> {
    let is_slug = |title: &str| {
        title.matches('-').count() > 1
            && title.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    let first = *titles.iter().find(|title| !is_slug(title)).or(titles.first())?;
    let start = first.strip_suffix("...").or(first.strip_suffix('…'));
    let continued = |title: &&String| {
        start.is_some_and(|start| title.starts_with(start)) && !title.starts_with(first.as_str())
    };
    Some(titles.iter().copied().find(continued).unwrap_or(first))
}

/// Returns true for the summary below a headline, whose dates are those of its subject.
fn is_sentence(line: &str) -> bool {
    const OPENINGS: [&str; 4] = ["Posted", "Published", "This entry", "Dieser "];
    line.ends_with(['.', '!', '?'])
        && !line.ends_with(".m.")
        && (!line.starts_with(char::is_numeric) || byline::after_by(line).is_none())
        && !OPENINGS.into_iter().any(|opening| line.starts_with(opening))
}

/// Returns true for a line that tells of a publication. Manuals sign their updates in the same way.
fn is_signed(line: &str) -> bool {
    let words = folded(line);
    let is_publication =
        ["posted", "published", "veröffentlicht"].into_iter().any(|word| words.starts_with(word));
    let is_update =
        ["updated", "modified", "edited", "aktualisiert"].into_iter().any(|word| words.contains(word));
    !is_update && !is_sentence(line) && (is_publication || byline::after_by(line).is_some())
}

fn is_topic(heading: &str) -> bool {
    heading.split_whitespace().count() <= MAX_TOPIC_WORDS
}

fn has_full_name(names: &[String]) -> bool {
    names.iter().any(|name| is_full_name(name))
}

/// Returns true if a name of one list is a part of a name of the other, like `ann` and `Ann Lee`.
fn have_common_name(one: &[String], other: &[String]) -> bool {
    let is_within = |names: &[String], list: &[String]| {
        let text = folded(&list.concat());
        names.iter().take(MAX_GROUPED_ITEMS).any(|name| text.contains(&folded(name)))
    };
    is_within(one, other) || is_within(other, one)
}
