//! Markup of a page as the tracker sends it, and the order of sources for each part of a story.
//!
//! `{"meta": [[name, content]], "linked": [JSON-LD], "items": [microdata in the form of JSON-LD]}`. Beside the page's `meta` elements, `meta` has
//! the tracker's attributes as `data-NAME`, and the texts of plain elements as `html:NAME`.

use super::Story;
use super::things::{Class, PageIdentity, Things};
use Source::{Articles, Meta, Others};
use serde::Deserialize;
use serde_json::Value;
use tidemark_model::data::list::{ListDimension, SEPARATOR};
use tidemark_model::data::story::date::Publication;
use tidemark_model::data::story::headline::{SiteNames, as_heading, is_home, path};
use tidemark_model::data::story::names;
use tidemark_model::data::story::text::{folded, is_name, readable, shortened};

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
const AUTHOR: &[Source] = &[
    Articles("author creator"),
    Meta("parsely-author author article:author og:article:author"),
    Others("author creator"),
    Meta("byl byline dc.creator dcterms.creator citation_author sailthru.author html:author"),
];
const SECTION: &[Source] = &[
    Articles("articleSection"),
    Meta("parsely-section article:section og:article:section"),
    Others("articleSection"),
    Meta("html:section"),
];
const TAG: &[Source] = &[
    Articles("keywords"),
    Meta("parsely-tags article:tag og:article:tag"),
    Others("keywords"),
    Meta("news_keywords sailthru.tags html:tag"),
];
/// Pages without a time of publication often have the keywords of the whole site.
const STORY_TAG: &[Source] = &[Meta("keywords")];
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

/// Other pages than articles have the time of their last change here.
const ARTICLE_PUBLISHED: &[Source] = &[Meta("date dc.date dcterms.date")];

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
        let published = page.published(url);
        let site_names = page.site_names(site, url);
        let authors = page.first("data-author", AUTHOR, |bylines| {
            bylines.iter().flat_map(|byline| names::authors(site_names.remove_from_byline(byline))).collect()
        });
        let tags = page.first(
            "data-tags",
            &[TAG, if published.is_some() { STORY_TAG } else { &[] }].concat(),
            names::tags,
        );
        let sections = page.first("data-section", SECTION, |sections| sections);
        Story {
            title: shortened(&page.headline(&site_names)).to_owned(),
            author: names::join(ListDimension::Author, &authors),
            section: sections
                .first()
                .map_or("", |section| shortened(names::first_section(section)))
                .to_owned(),
            tag: names::join(ListDimension::Tag, &tags),
            published_at: published.map(|time| time.to_string()).unwrap_or_default(),
        }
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
}

impl<'a> OwnMarkup<'a> {
    fn new(markup: &'a Markup, url: &str) -> Self {
        let titles = ["og:title", "html:title"].into_iter().filter_map(|name| markup.contents(name).next());
        let addresses = [url].into_iter().chain(markup.contents("og:url").next());
        let page = PageIdentity {
            paths: addresses.map(|address| path(address).to_owned()).collect(),
            is_home: is_home(url),
            titles: titles.map(|title| folded(&readable(title))).collect(),
            denies_article: markup.contents("og:type").any(|kind| kind == "website"),
        };
        let mut others = markup.items.own(Class::Article, &page);
        let articles = markup.linked.own(Class::Article, &page);
        let is_list = articles.is_empty() && markup.linked.has_articles();
        for class in [Class::OtherWork].into_iter().chain((!is_list).then_some(Class::Page)) {
            others.extend(markup.linked.own(class, &page));
            others.extend(markup.items.own(class, &page));
        }
        Self { markup, articles, others }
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

    /// Returns the items of an attribute, or else those of the first place in which `read` finds any.
    fn first(
        &self,
        attribute: &str,
        sources: &[Source],
        read: impl Fn(Vec<String>) -> Vec<String>,
    ) -> Vec<String> {
        match self.markup.attribute(attribute) {
            Some(items) => read(items),
            None => self.candidates(sources).map(read).find(|items| !items.is_empty()).unwrap_or_default(),
        }
    }

    fn published(&self, url: &str) -> Option<Publication> {
        if let Some(given) = self.markup.attribute("data-published")
            && let Some(time) = Publication::parse(given.first()?)
        {
            return Some(time);
        }
        // Several times are those of a list.
        let only_time =
            Some(self.markup.texts("html:time")).filter(|times| times.len() == 1 && !is_home(url));
        let is_article =
            !self.articles.is_empty() || self.markup.contents("og:type").any(|kind| kind == "article");
        let last = self.candidates(if is_article { ARTICLE_PUBLISHED } else { &[] });
        Publication::first(self.candidates(PUBLISHED).chain(only_time).chain(last).flatten())
    }

    fn site_names<'s>(&self, site: &'s str, url: &str) -> SiteNames<'s> {
        let mut site_names = SiteNames::new(site, url);
        let declared = self.candidates(&[Meta("og:site_name application-name")]).flatten();
        for name in declared.chain(self.markup.linked.site_names()) {
            site_names.add(&name);
        }
        site_names
    }

    fn headline(&self, site_names: &SiteNames<'_>) -> String {
        if let Some(given) = self.markup.attribute("data-title") {
            return given.concat();
        }
        // Some templates give each page the site's name in one place, and its headline in the next.
        let title = self.candidates(TITLE).flatten().find(|title| !site_names.contains(title));
        let title = title.or_else(|| self.candidates(TITLE).flatten().next()).unwrap_or_default();
        let headline = site_names.remove_from(&title);
        let heading =
            self.markup.texts("html:heading").into_iter().find(|heading| !site_names.contains(heading));
        heading.and_then(|heading| as_heading(headline, &heading)).unwrap_or(headline).to_owned()
    }
}
