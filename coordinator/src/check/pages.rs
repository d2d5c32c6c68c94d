//! Rules for the facts that a tracker sends about its page.
//!
//! A page is judged by its latest view, so a corrected page has no finding as soon as it is opened again.

use super::event::{CountedEvent, without_query};
use super::report::{Finding, PageRow, counted, quoted};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_model::data::events::list;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;

/// Views from which the absence of engaged time or load time is no chance.
const FEW_VIEWS: usize = 3;
/// Views of a busy site among which some reader leaves, however short their period is.
const MANY_VIEWS: usize = 100;
/// Time after a view in which the tracker sends engaged time, unless the page just stays open.
const ENGAGED_DUE: Duration = Duration::from_secs(60);
/// Words in the last part of an address from which it is a headline.
const HEADLINE_WORDS: usize = 5;

/// Dimension, name of the finding, the fact in words, and its markup.
const STORY_FACTS: [(&str, &str, &str, &str); 3] = [
    ("author", "no-author", "author", "author to its JSON-LD, <meta name=\"author\">, or data-author"),
    (
        "section",
        "no-section",
        "section",
        "articleSection to its JSON-LD, <meta property=\"article:section\">, or data-section",
    ),
    (
        "published_at",
        "no-published",
        "time of publication",
        "datePublished to its JSON-LD, <meta property=\"article:published_time\">, or data-published",
    ),
];

/// Page with a tracker.
pub(super) struct Page<'a> {
    latest_view: &'a CountedEvent,
    views: Vec<&'a CountedEvent>,
    engaged_ms: Option<i64>,
    load_ms: Option<i64>,
}

/// Returns the pages with a tracker, the last viewed first.
pub(super) fn of(events: &[CountedEvent]) -> Vec<Page<'_>> {
    let mut events_by_url: BTreeMap<&str, Vec<&CountedEvent>> = BTreeMap::new();
    for event in events.iter().filter(|event| event.is_of_person()) {
        events_by_url.entry(event.url()).or_default().push(event);
    }
    let mut pages: Vec<Page<'_>> = events_by_url.values().filter_map(|events| Page::of(events)).collect();
    pages.sort_by_key(|page| std::cmp::Reverse(page.latest_view.time));
    pages
}

impl<'a> Page<'a> {
    fn of(events: &[&'a CountedEvent]) -> Option<Self> {
        let values =
            |name: &'static str| events.iter().filter_map(move |event| event.row.values.get(name).copied());
        let engaged_ms = values("engaged_ms").reduce(i64::saturating_add);
        let mut views: Vec<&CountedEvent> =
            events.iter().copied().filter(|event| event.is_browser_view).collect();
        // Views without the fields of a tracker are those of a pixel, unless only a tracker explains the engaged time.
        if engaged_ms.is_none() || views.iter().any(|view| view.has_tracker_fields) {
            views.retain(|view| view.has_tracker_fields);
        }
        Some(Self {
            latest_view: views.last().copied()?,
            views,
            engaged_ms,
            load_ms: values("load_ms").next_back(),
        })
    }

    fn url(&self) -> &'a str {
        self.latest_view.url()
    }

    fn fact(&self, dimension: &str) -> &'a str {
        self.latest_view.dimension(dimension)
    }

    fn is_story(&self) -> bool {
        !self.fact("published_at").is_empty() || has_address_of_story(self.url())
    }

    pub(super) fn row(&self) -> PageRow {
        PageRow {
            url: self.url().to_owned(),
            views: self.views.len(),
            story: self.is_story(),
            title: self.fact("title").to_owned(),
            author: list::readable(self.fact("author")),
            section: self.fact("section").to_owned(),
            published_at: self.fact("published_at").to_owned(),
            engaged_ms: self.engaged_ms,
            load_ms: self.load_ms,
        }
    }
}

/// Returns true if an address ends in a headline, or in a name after a year and a month.
fn has_address_of_story(url: &str) -> bool {
    let parts: Vec<&str> = without_query(url).split('/').filter(|part| !part.is_empty()).collect();
    let Some((name, folders)) = parts.split_last() else { return false };
    let is_number = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    let is_month =
        |pair: &[&str]| pair[0].len() == 4 && pair[1].len() == 2 && pair.iter().all(|part| is_number(part));
    // Ids with hyphens have digits in their parts.
    let words = name
        .split('-')
        .filter(|word| word.starts_with('%') || !word.contains(|letter: char| letter.is_ascii_digit()));
    words.count() >= HEADLINE_WORDS || (!is_number(name) && folders.windows(2).any(is_month))
}

pub(super) fn findings(
    pages: &[Page<'_>],
    events: &[CountedEvent],
    schema: &Schema,
    now: EventTime,
) -> Vec<Finding> {
    let mut findings = lacking_facts(pages, schema);
    findings.extend(shared_headline(pages));
    let views: Vec<&CountedEvent> = pages.iter().flat_map(|page| page.views.iter().copied()).collect();
    let urls = || pages.iter().map(Page::url);
    let lacks_value = |name: &str| {
        schema.reads_value(name) && !events.iter().any(|event| event.row.values.contains_key(name))
    };

    let due_views = views.iter().filter(|view| now.since(view.time) >= ENGAGED_DUE).count();
    if lacks_value("engaged_ms") && (due_views >= FEW_VIEWS || views.len() >= MANY_VIEWS) {
        let finding = Finding::notice(
            "no-engaged-time",
            format!("No engaged time has arrived for {}.", counted(views.len(), "view")),
            "Use Tidemark's tracker. It sends the time when a reader leaves a page, and after 15 seconds of reading.",
        );
        findings.push(finding.on(urls()));
    }
    // Later views in a single-page app load nothing.
    let arrivals = views.iter().filter(|view| view.is_arrival).count();
    if lacks_value("load_ms") && arrivals >= FEW_VIEWS {
        let finding = Finding::notice(
            "no-load-time",
            format!("No load time has arrived for {}.", counted(arrivals, "view")),
            "Use Tidemark's tracker. It sends the time after the page's load event, so look for a request that never ends.",
        );
        findings.push(finding.on(urls()));
    }
    let anonymous: Vec<&str> =
        pages.iter().filter(|page| page.latest_view.row.visitor.is_empty()).map(Page::url).collect();
    if !anonymous.is_empty() {
        let finding = Finding::notice(
            "no-visitor",
            format!(
                "Views have no visitor, so visitors are not counted: {}.",
                counted(anonymous.len(), "page")
            ),
            "The edge runs with --visitor none. To count visitors, start it with --visitor daily.",
        );
        findings.push(finding.on(anonymous));
    }
    findings
}

fn lacking_facts(pages: &[Page<'_>], schema: &Schema) -> Vec<Finding> {
    let lacks = |page: &Page<'_>, dimension: &str| {
        schema.dimension_index(dimension).is_some() && page.fact(dimension).is_empty()
    };
    let mut findings = Vec::new();
    let untitled: Vec<&str> = pages.iter().filter(|page| lacks(page, "title")).map(Page::url).collect();
    if !untitled.is_empty() {
        let finding = Finding::notice(
            "no-title",
            format!("The headline is missing on {} of {}.", untitled.len(), counted(pages.len(), "page")),
            "Give the page a <title>, a headline in its JSON-LD, <meta property=\"og:title\">, or data-title on the tracker's script. An \
             empty data-title hides it on purpose.",
        );
        findings.push(finding.on(untitled));
    }
    let stories: Vec<&Page<'_>> = pages.iter().filter(|page| page.is_story()).collect();
    for (dimension, name, words, markup) in STORY_FACTS {
        let urls: Vec<&str> =
            stories.iter().filter(|page| lacks(page, dimension)).map(|page| page.url()).collect();
        if !urls.is_empty() {
            let finding = Finding::notice(
                name,
                format!("The {words} is missing on {} of {}.", urls.len(), counted(stories.len(), "story")),
                format!("If the page is a story, add {markup} on the tracker's script."),
            );
            findings.push(finding.on(urls));
        }
    }
    findings
}

fn shared_headline(pages: &[Page<'_>]) -> Option<Finding> {
    let stories: Vec<&Page<'_>> = pages.iter().filter(|page| page.is_story()).collect();
    let mut urls_by_title: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for story in stories.iter().filter(|story| !story.fact("title").is_empty()) {
        urls_by_title.entry(story.fact("title")).or_default().push(story.url());
    }
    let (title, urls) = urls_by_title.into_iter().max_by_key(|(_, urls)| urls.len())?;
    // The parts of one long story share its headline.
    (urls.len() >= 3 && urls.len() * 2 > stories.len()).then(|| {
        let finding = Finding::notice(
            "same-title",
            format!("{} stories have the same headline, {}.", urls.len(), quoted(title)),
            "Give each its own: a headline in its JSON-LD, <meta property=\"og:title\">, or data-title on the tracker's script.",
        );
        finding.on(urls)
    })
}
