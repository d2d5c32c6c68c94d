//! Rules for events that count, but not as their sender expects.

use super::Subject;
use super::event::CountedEvent;
use super::report::{Finding, Outcome, Severity, counted, quoted};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::data::events::personal_names::is_personal;
use tidemark_model::data::similar::similar;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::is_host_of;
use tidemark_model::headlines;
use url::Url;

/// Two trackers send their views within this time. A reload by hand takes longer.
const SAME_VIEW: Duration = Duration::from_secs(1);
/// A visitor with this many arrivals from [`CROWD_SOURCES`] sources is several people.
const CROWD_ARRIVALS: usize = 8;
const CROWD_SOURCES: usize = 3;
/// Fewer arrivals may be an engineer who tries links.
const MIN_CROWDED_ARRIVALS: usize = 20;
/// Findings of one rule, each about another name or host.
const MAX_NAMES: usize = 5;
/// Kinds that trackers send by themselves. A schema without a measure for them is intended.
const AUTOMATIC_KINDS: [&str; 7] =
    ["engage", "link_click", "outbound_link", "download", headlines::SEEN, headlines::CLICK, headlines::READ];

pub(super) fn findings(events: &[CountedEvent], subject: &Subject) -> Vec<Finding> {
    let mut findings = Vec::new();
    // Readers who share a visitor also seem to repeat each other's views.
    findings.extend(shared_visitors(events).or_else(|| repeated_views(events)));
    findings.extend(hidden_agents(events));
    findings.extend(only_headless(events));
    findings.extend(foreign_hosts(events, &subject.site));
    findings.extend(split_pages(events));
    findings.extend(unmeasured_kinds(events, &subject.goal_kinds));
    findings.extend(ignored_fields(events, subject));
    findings
}

/// Groups the URLs of events by keys, the newest first. Returns the largest groups.
fn urls_by<'a, Keys: IntoIterator<Item = String>>(
    events: &'a [CountedEvent],
    keys: impl Fn(&'a CountedEvent) -> Keys,
) -> Vec<(String, Vec<&'a str>)> {
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for event in events.iter().rev() {
        for key in keys(event) {
            groups.entry(key).or_default().push(event.url());
        }
    }
    let mut groups: Vec<(String, Vec<&str>)> = groups.into_iter().collect();
    groups.sort_by_key(|(_, urls)| std::cmp::Reverse(urls.len()));
    groups.truncate(MAX_NAMES);
    groups
}

pub(super) fn browser_views(events: &[CountedEvent]) -> impl Iterator<Item = &CountedEvent> {
    events.iter().filter(|event| event.is_browser_view && !event.row.visitor.is_empty())
}

/// Behind a proxy that the edge does not trust, all readers with the same browser are one visitor.
fn shared_visitors(events: &[CountedEvent]) -> Option<Finding> {
    let mut sources_by_visitor: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for view in browser_views(events).filter(|view| view.is_arrival) {
        sources_by_visitor.entry(&view.row.visitor).or_default().push(&view.row.source);
    }
    let arrivals: usize = sources_by_visitor.values().map(Vec::len).sum();
    let is_crowd = |sources: &&Vec<&str>| {
        sources.len() >= CROWD_ARRIVALS && sources.iter().collect::<BTreeSet<_>>().len() >= CROWD_SOURCES
    };
    let crowds: Vec<usize> = sources_by_visitor.values().filter(is_crowd).map(Vec::len).collect();
    let crowded: usize = crowds.iter().sum();
    (crowded >= MIN_CROWDED_ARRIVALS && crowded * 3 >= arrivals).then(|| {
        Finding::problem(
            "shared-visitor",
            format!(
                "Many readers count as one: {crowded} of {arrivals} arrivals from outside the site belong to {}.",
                counted(crowds.len(), "visitor")
            ),
            "The edge probably sees the address of a proxy. Let the proxy send X-Forwarded-For, and add its address to \
             --proxy-networks of the edge unless it is private. Behind a shield of Fastly, set Fastly-Client-IP only if fastly.ff.visits_this_service == 0.",
        )
    })
}

/// An edge gives the name of CloudFront as the browser, if that is all that it gets.
fn hidden_agents(events: &[CountedEvent]) -> Option<Finding> {
    let views = browser_views(events).filter(|view| view.dimension("browser") == "Amazon CloudFront").count();
    (views > 0).then(|| {
        Finding::problem(
            "cdn-agent",
            format!(
                "CloudFront sends its own User-Agent, so the edge cannot tell devices, bots, or readers at one address: {}.",
                counted(views, "view")
            ),
            "Let its origin request policy pass on all viewer headers and all query strings.",
        )
    })
}

fn repeated_views(events: &[CountedEvent]) -> Option<Finding> {
    let mut last_views: BTreeMap<(&str, &str), EventTime> = BTreeMap::new();
    let mut views_and_repeats: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for view in browser_views(events) {
        let last = last_views.insert((&view.row.visitor, view.url()), view.time);
        let (views, repeats) = views_and_repeats.entry(view.url()).or_default();
        *views += 1;
        *repeats += usize::from(last.is_some_and(|last| view.time.since(last) < SAME_VIEW));
    }
    let all_views: usize = views_and_repeats.values().map(|(views, _)| views).sum();
    // Two trackers repeat half of a page's views. A reader's double click repeats one.
    views_and_repeats.retain(|_, (views, repeats)| *repeats * 3 >= *views);
    let repeats: usize = views_and_repeats.values().map(|(_, repeats)| repeats).sum();
    let is_regular =
        repeats * 20 >= all_views || views_and_repeats.values().any(|(_, repeats)| *repeats >= 3);
    (repeats > 0 && is_regular).then(|| {
        let finding = Finding::problem(
            "views-twice",
            format!(
                "Views count twice: {repeats} of {all_views} came within a second of the same visitor's view of the same page."
            ),
            "Send each view once. Remove a second tracker, a pixel outside <noscript>, or a call of tidemark(\"view\"): the tracker follows \
             single-page apps by itself.",
        );
        finding.on(views_and_repeats.keys().copied())
    })
}

/// Bots are usual. They need an explanation only if a test seems to count nothing.
fn only_headless(events: &[CountedEvent]) -> Option<Finding> {
    let is_headless = |event: &CountedEvent| event.request() == "headless browser";
    (events.iter().any(is_headless) && !events.iter().any(CountedEvent::is_of_person)).then(|| {
        Finding::notice(
            "headless-browser",
            "A headless browser sends events. It is a bot, so they count as requests, and not as views.",
            "Test with an ordinary browser, or give the headless one the user agent of an ordinary one, and open the page with #tidemark-count.",
        )
    })
}

fn foreign_hosts(events: &[CountedEvent], site: &str) -> Vec<Finding> {
    let origin = |event: &CountedEvent| {
        let url = Url::parse(event.url()).ok().filter(|_| event.row.outcome == Outcome::View)?;
        Some(url.origin().ascii_serialization())
    };
    let has_own_pages = events.iter().any(|event| event.is_of_person() && event.url().starts_with('/'));
    let mut findings = Vec::new();
    for (origin, urls) in urls_by(events, origin) {
        let url = Url::parse(&origin).ok();
        let host = url.as_ref().and_then(Url::host_str).unwrap_or_default();
        let host = host.strip_prefix("www.").unwrap_or(host);
        let views = counted(urls.len(), "view");
        let finding = if !has_own_pages && !is_within(host, site) && !similar(site, [host]).is_empty() {
            Finding::problem(
                "site-name",
                format!("The site is named {site}, but its pages are on {host}: {views}."),
                format!(
                    "Name the site after its host: data-site=\"{host}\" on the pages, and {host} in Settings or in --sites of the edge."
                ),
            )
        } else {
            Finding::notice(
                "foreign-host",
                format!("Pages on {origin} count for {site}, under their whole address: {views}."),
                "If they are a test or a copy, give them a site of their own in data-site, or take their origin out of the site's other hosts in Settings, or out of --sites of the edge.",
            )
        };
        findings.push(finding.on(urls));
    }
    findings
}

/// Returns true for the host of the site and its subdomains.
pub(super) fn is_within(host: &str, site: &str) -> bool {
    let site = site.strip_prefix("www.").unwrap_or(site);
    is_host_of(host, site) || host.strip_suffix(site).is_some_and(|subdomain| subdomain.ends_with('.'))
}

fn split_pages(events: &[CountedEvent]) -> Option<Finding> {
    let urls: BTreeSet<&str> = browser_views(events).map(CountedEvent::url).collect();
    let has_twin = |url: &&str| url.strip_suffix('/').is_some_and(|bare| urls.contains(bare));
    let twins: Vec<&str> = urls.iter().copied().filter(has_twin).collect();
    (!twins.is_empty()).then(|| {
        let finding = Finding::notice(
            "two-addresses",
            format!(
                "Views are split between an address with a last slash and one without: {}.",
                counted(twins.len(), "page")
            ),
            "Redirect one address to the other, or name one of them in <link rel=\"canonical\">.",
        );
        finding.on(twins)
    })
}

fn unmeasured_kinds(events: &[CountedEvent], goal_kinds: &[String]) -> Vec<Finding> {
    let is_meant_as_view = |kind: &str| {
        matches!(&*kind.to_lowercase().replace(['_', '-', ' '], ""), "view" | "views" | "pageview")
    };
    let kind = |event: &CountedEvent| {
        let kind = event.row.kind.as_str();
        let is_unmeasured =
            !event.is_measured && !AUTOMATIC_KINDS.contains(&kind) && !goal_kinds.contains(&event.row.kind);
        (event.row.outcome == Outcome::Event && (is_unmeasured || is_meant_as_view(kind)))
            .then(|| kind.to_owned())
    };
    let mut findings = Vec::new();
    for (kind, urls) in urls_by(events, kind) {
        let count = counted(urls.len(), "event");
        let finding = if is_meant_as_view(&kind) {
            Finding::problem(
                "kind-not-view",
                format!("The kind {} is not a view: {count}.", quoted(&kind)),
                "Send the kind \"view\", or no kind.",
            )
        } else {
            Finding::notice(
                "unknown-kind",
                format!("No measure counts the kind {}: {count}.", quoted(&kind)),
                "A goal counts it without any setting. For a measure, start nodes and coordinators with --add-measures 'NAME=count(KIND)'.",
            )
        };
        findings.push(finding.on(urls));
    }
    findings
}

fn ignored_fields(events: &[CountedEvent], Subject { schema, .. }: &Subject) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, urls) in urls_by(events, |event| event.row.ignored_dimensions.clone()) {
        let remedy = "Query it as more.NAME. For a name without more., start nodes and coordinators with --add-dimensions NAME.";
        findings.push(ignored_field("dimension", &name, schema.dimensions(), remedy, urls));
    }
    for (name, urls) in urls_by(events, |event| event.row.ignored_values.clone()) {
        let remedy = "Query it as sum(VALUE). To keep it after the raw events, start nodes and coordinators with --add-measures 'NAME=sum(VALUE)'.";
        findings.push(ignored_field("value", &name, schema.values(), remedy, urls));
    }
    findings
}

fn ignored_field(field: &str, name: &str, valid_names: &[String], remedy: &str, urls: Vec<&str>) -> Finding {
    // A much longer or shorter name is another field, and not a misspelling.
    let candidates =
        valid_names.iter().map(String::as_str).filter(|valid| valid.len().abs_diff(name.len()) <= 2);
    let meant = similar(name, candidates).first().copied();
    let remedy = if is_personal(name) {
        "Its name is personal, so only the scope events reads it. In the schema, the scope query would read it too."
    } else {
        remedy
    };
    let remedy = match meant {
        Some(meant) => format!("If you mean {meant}, correct the name. {remedy}"),
        None => remedy.to_owned(),
    };
    let problem =
        format!("The {field} {} is not in the schema: {}.", quoted(name), counted(urls.len(), "event"));
    Finding::new(Severity::problem_if(meant.is_some()), &format!("unknown-{field}"), problem, remedy).on(urls)
}
