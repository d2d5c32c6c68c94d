//! Things of schema.org, from JSON-LD or microdata.

use serde_json::Value;
use std::cell::Cell;
use std::collections::BTreeMap;
use tidemark_model::data::events::json;
use tidemark_model::data::web::story::headline::path;
use tidemark_model::data::web::story::text::{folded, is_name, readable, shortened};

/// Limit for the things of a page, and for the values of a property.
const MAX_ITEMS: usize = 64;
/// Levels in which a name is looked for. JSON within a text continues the count.
pub(super) const MAX_NAME_DEPTH: usize = 12;
/// Limit for the bytes of all texts that are read, as a multiple of the markup's size. References can repeat a long name thousands of times.
const MAX_EXPANSION: usize = 8;

/// Starts of the long names of a property.
const PREFIXES: [&str; 3] = ["schema:", "https://schema.org/", "http://schema.org/"];

/// Types of works beside articles that can be the subject of a page, in lower case.
const OTHER_WORKS: [&str; 14] = [
    "audioobject",
    "claimreview",
    "creativework",
    "criticreview",
    "episode",
    "howto",
    "imagegallery",
    "jobposting",
    "mediagallery",
    "podcastepisode",
    "radioepisode",
    "recipe",
    "review",
    "videoobject",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Article,
    OtherWork,
    /// Page that lists others.
    Collection,
    /// The page itself. So is microdata outside of any scope.
    Page,
    Site,
}

/// Facts by which a page's own story is recognised.
pub(super) struct PageIdentity {
    /// Paths of the address that counts, and of those that the markup names.
    pub(super) paths: Vec<String>,
    pub(super) is_home: bool,
    /// Folded titles.
    pub(super) titles: Vec<String>,
    /// True if Open Graph calls the page something else than an article.
    pub(super) denies_article: bool,
    /// True if Open Graph calls the page an article, and its theme does not contradict that.
    pub(super) claims_article: bool,
}

/// Things at the top of a page's markup. Those in lists belong to other pages.
pub(super) struct Things {
    all: Vec<Value>,
    /// Readable names by `@id`. Each is read once, however many references it has.
    names: BTreeMap<String, String>,
    /// Once this is 0, all further values count as absent.
    budget_bytes: Cell<usize>,
}

impl Things {
    pub(super) fn new(markup_bytes: usize) -> Self {
        Self {
            all: Vec::new(),
            names: BTreeMap::new(),
            budget_bytes: Cell::new(MAX_EXPANSION * markup_bytes),
        }
    }

    /// Adds the content of a script. A text is JSON that the browser could not parse.
    pub(super) fn add_script(&mut self, script: Value) {
        let Value::String(text) = script else { return self.add(without_prefixes(script)) };
        // Comments and CDATA marks can stand around it.
        let text = text.replace("<![CDATA[", "").replace("\\'", "'");
        let text = if text.contains('"') { text } else { htmlize::unescape(text).into_owned() };
        let text = json::repaired(&text).unwrap_or(text);
        let mut rest = text.as_str();
        while let Some(start) = rest.find(['{', '[']) {
            let mut values = serde_json::Deserializer::from_str(&rest[start..]).into_iter();
            let Some(Ok(value)) = values.next() else { break };
            self.add(without_prefixes(value));
            rest = &rest[start + values.byte_offset()..];
        }
    }

    pub(super) fn add(&mut self, value: Value) {
        match value {
            Value::Array(things) => {
                for thing in things {
                    self.add(thing);
                }
            }
            Value::Object(mut thing) if self.all.len() < MAX_ITEMS => {
                let nested =
                    ["@graph", "mainEntity"].into_iter().filter_map(|name| thing.remove(name)).collect();
                let thing = Value::Object(thing);
                if let (Some(id), Some(name)) = (thing["@id"].as_str(), name_text(&thing, MAX_NAME_DEPTH)) {
                    self.names.insert(id.to_owned(), shortened(&readable(&name)).to_owned());
                }
                self.all.push(thing);
                self.add(Value::Array(nested));
            }
            _ => {}
        }
    }

    /// Returns the readable texts of a property. A value is a text, a thing with a name, or a reference to one.
    pub(super) fn texts(&self, thing: &Value, name: &str) -> Vec<String> {
        let values = values(thing, name).iter().flat_map(|value| without_role(value, name)).take(MAX_ITEMS);
        values.filter_map(|value| self.text(value)).filter(|text| is_name(text)).collect()
    }

    fn text(&self, value: &Value) -> Option<String> {
        let budget_bytes = self.budget_bytes.get().checked_sub(1)?;
        let id = value.get("@id").unwrap_or(value).as_str().filter(|_| value.get("name").is_none());
        let referenced = id.and_then(|id| self.names.get(id).cloned());
        let text = referenced.or_else(|| Some(readable(&name_text(value, MAX_NAME_DEPTH)?)))?;
        self.budget_bytes.set(budget_bytes.saturating_sub(text.len()));
        Some(text)
    }

    pub(super) fn has_articles(&self) -> bool {
        self.all.iter().any(|thing| class(thing) == Some(Class::Article))
    }

    pub(super) fn site_names(&self) -> impl Iterator<Item = String> {
        self.all.iter().flat_map(|thing| {
            self.texts(thing, if class(thing) == Some(Class::Site) { "name" } else { "publisher" })
        })
    }

    /// Returns the things of a class that describe the page itself. Several plug-ins can each add one.
    pub(super) fn own(&self, wanted: Class, page: &PageIdentity) -> Vec<&Value> {
        let mut candidates: Vec<Candidate<'_>> = self
            .all
            .iter()
            .filter(|thing| class(thing) == Some(wanted))
            .filter_map(|thing| self.candidate(thing, page))
            .collect();
        let best = candidates.iter().map(|candidate| candidate.evidence).max().unwrap_or_default();
        let first = candidates
            .iter()
            .find(|candidate| candidate.evidence == best)
            .map(|candidate| candidate.label.clone());
        let is_list =
            candidates.iter().any(|other| other.evidence == best && Some(&other.label) != first.as_ref());
        let lists_stories =
            page.is_home || self.all.iter().any(|thing| class(thing) == Some(Class::Collection));
        let is_own = match (wanted, best) {
            // A home page has the time at which it was set up.
            (Class::Page, _) => !lists_stories,
            (_, Evidence::Title | Evidence::AddressAndTitle) => true,
            (_, Evidence::Address) => !is_list,
            (Class::Article, Evidence::None) => !is_list && !lists_stories,
            (Class::Article, Evidence::OtherAddress) => !is_list && !lists_stories && !page.denies_article,
            // Pages embed videos and reviews.
            (_, Evidence::None) => !is_list && !lists_stories && !page.denies_article,
            (_, Evidence::OtherAddress) => false,
        };
        candidates.retain(|each| is_own && (each.evidence == best || Some(&each.label) == first.as_ref()));
        candidates.into_iter().map(|candidate| candidate.thing).collect()
    }

    /// Returns `None` for a thing that tells nothing, and for the microdata of several stories in one scope.
    fn candidate<'a>(&self, thing: &'a Value, page: &PageIdentity) -> Option<Candidate<'a>> {
        let labels = ["headline", "name", "datePublished", "author", "articleSection"]
            .into_iter()
            .map(|name| self.texts(thing, name));
        let label = folded(&labels.flatten().next()?);
        let is_bare = is_bare_page(thing) && !page.claims_article;
        if class(thing) == Some(Class::Page) && (self.has_many_times(thing) || is_bare) {
            return None;
        }
        // A short headline is a part of many titles.
        let has_title =
            page.titles.iter().any(|title| 3 * label.len() >= title.len() && title.contains(&label));
        let links = ["url", "mainEntityOfPage", "@id"].into_iter().flat_map(|name| values(thing, name));
        let links = links.filter_map(|link| link.get("@id").unwrap_or(link).as_str());
        let paths: Vec<&str> =
            links.filter(|link| link.starts_with("http") || link.starts_with('/')).map(path).collect();
        let has_address = page.paths.iter().any(|own| paths.contains(&own.as_str()));
        let evidence = match (has_address, has_title) {
            (true, true) => Evidence::AddressAndTitle,
            (true, false) => Evidence::Address,
            (false, true) => Evidence::Title,
            (false, false) if paths.is_empty() => Evidence::None,
            (false, false) => Evidence::OtherAddress,
        };
        Some(Candidate { thing, label, evidence })
    }

    fn has_many_times(&self, thing: &Value) -> bool {
        let mut times = self.texts(thing, "datePublished");
        times.dedup();
        // A story may have its time in the head, and in another form under the headline.
        times.len() > 2
    }
}

struct Candidate<'a> {
    thing: &'a Value,
    /// Folded headline, or another text that tells the thing from others.
    label: String,
    evidence: Evidence,
}

/// Reason to take a thing for the page's own, the weakest first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    OtherAddress,
    #[default]
    None,
    Title,
    Address,
    AddressAndTitle,
}

/// Renames `schema:headline` to `headline`, at all levels. The parser has limited their number.
fn without_prefixes(value: Value) -> Value {
    let short = |name: String| {
        PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)).map(str::to_owned).unwrap_or(name)
    };
    match value {
        Value::Array(values) => values.into_iter().map(without_prefixes).collect(),
        Value::Object(thing) => {
            thing.into_iter().map(|(name, value)| (short(name), without_prefixes(value))).collect()
        }
        other => other,
    }
}

/// Returns true for the node that plug-ins put into the graph of every page, also into that of a contact form.
fn is_bare_page(thing: &Value) -> bool {
    thing.get("@id").is_some() && values(thing, "author").is_empty() && values(thing, "headline").is_empty()
}

fn class(thing: &Value) -> Option<Class> {
    let types = values(thing, "@type");
    if types.is_empty() {
        return (thing.get("@id").is_none()).then_some(Class::Page);
    }
    let names = types.iter().filter_map(Value::as_str).flat_map(str::split_whitespace);
    names.filter_map(class_by_name).min_by_key(|&class| class as u8)
}

/// Classifies `NewsArticle`, `schema:NewsArticle` or `https://schema.org/NewsArticle`.
fn class_by_name(name: &str) -> Option<Class> {
    let name: String =
        name.trim_end_matches('/').rsplit(['/', ':']).next()?.chars().map(half_width).collect();
    match folded(&name).as_str() {
        name if OTHER_WORKS.contains(&name) => Some(Class::OtherWork),
        name if name.ends_with("article") || name.ends_with("posting") || name == "report" => {
            Some(Class::Article)
        }
        "collectionpage" | "searchresultspage" | "profilepage" => Some(Class::Collection),
        name if name.ends_with("page") => Some(Class::Page),
        "website" | "newsmediaorganization" => Some(Class::Site),
        _ => None,
    }
}

/// Returns the ASCII form of a full-width character, which East Asian keyboards type.
fn half_width(letter: char) -> char {
    if ('！'..='～').contains(&letter) { char::from((u32::from(letter) - 0xFEE0) as u8) } else { letter }
}

/// Returns the values of a property, in whatever case its name is written.
fn values<'a>(thing: &'a Value, name: &str) -> &'a [Value] {
    match thing.as_object().into_iter().flatten().find(|(key, _)| key.eq_ignore_ascii_case(name)) {
        Some((_, Value::Array(values))) => &values[..values.len().min(MAX_ITEMS)],
        Some((_, value)) => std::slice::from_ref(value),
        None => &[],
    }
}

/// Returns the values within a `Role`, which repeats the property that it stands in; or else the value itself.
fn without_role<'a>(value: &'a Value, name: &str) -> &'a [Value] {
    let is_role = values(value, "@type").iter().filter_map(Value::as_str).any(|kind| kind.ends_with("Role"));
    match values(value, name) {
        inner @ [_, ..] if is_role => inner,
        _ => std::slice::from_ref(value),
    }
}

fn name_text(value: &Value, levels: usize) -> Option<String> {
    let levels = levels.checked_sub(1)?;
    match value {
        // Some templates encode a person twice.
        Value::String(text)
            if text.starts_with('{')
                && let Ok(thing) = serde_json::from_str(text) =>
        {
            name_text(&thing, levels)
        }
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Array(values) => joined(values.iter(), ", ", levels),
        Value::Object(_) => joined(values(value, "name").iter().chain(values(value, "@value")), ", ", levels)
            .or_else(|| joined([&value["givenName"], &value["familyName"]].into_iter(), " ", levels)),
        Value::Null | Value::Bool(_) => None,
    }
}

fn joined<'a>(values: impl Iterator<Item = &'a Value>, separator: &str, levels: usize) -> Option<String> {
    let text = values.filter_map(|value| name_text(value, levels)).collect::<Vec<_>>().join(separator);
    Some(text).filter(|text| !text.is_empty())
}
