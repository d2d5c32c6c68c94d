//! Rules for refused events, and for posts that an edge turned away as a whole.
//!
//! The copy of a whole post has no site, and one reason for a wrong origin and an unknown site. Its body and its cause tell the rest.

use super::Subject;
use super::counting::is_within;
use super::event::{CountedEvent, without_query};
use super::report::{EventRow, Finding, Outcome, Severity, counted, cut, quoted};
use prost::Message as _;
use serde_json::Value;
use std::collections::BTreeMap;
use tidemark_model::data::events::event_ref::EventRef;
use tidemark_model::data::events::rejection::explain;
use tidemark_model::data::similar::similar;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::{self, KeepParams, is_host_of};
use tidemark_proto::v1::refused_event::Content;
use tidemark_proto::v1::{self, Reason};
use url::Url;

/// Findings about refusals in a report.
const MAX_FINDINGS: usize = 8;
/// On a busy site, one rejected event among more than this many is a notice.
const RARE: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// The edge does not have the checked site.
    UnknownSite,
    /// The post names this other site, which the edge does not have.
    OtherSite(String),
    /// Pages of this origin may not send. It is empty if the post has no whole address.
    Origin(String),
    /// Name of the reason.
    Rejected(String),
}

#[derive(Clone, Debug)]
pub(super) struct Refusal {
    pub(super) time: EventTime,
    pub(super) row: EventRow,
    /// The copy names the site, a similar one, or a page on its host.
    pub(super) is_related: bool,
    /// The page is on the site's host or a subdomain.
    is_own_page: bool,
    /// Canonical URL without a query.
    path: String,
    cause: Cause,
    message: String,
}

/// Fields of a refused event, or of the first event of a refused post.
#[derive(Default)]
struct SentFields {
    site: String,
    url: String,
    kind: String,
    message: String,
}

impl SentFields {
    fn of(copy: &v1::RefusedEvent) -> Self {
        let message = copy.message.clone();
        match &copy.content {
            Some(Content::Event(bytes)) => {
                let event = v1::Event::decode(bytes.clone()).unwrap_or_default();
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                Self {
                    site: text(&event.site),
                    url: text(&event.url),
                    kind: text(&event.kind),
                    message: explain(copy.reason(), &EventRef::of(&event)),
                }
            }
            Some(Content::Json(bytes) | Content::Other(bytes)) => {
                let json: Value = serde_json::from_slice(bytes).unwrap_or_default();
                let event = json.pointer("/events/0").unwrap_or(&json);
                let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                Self {
                    site: text(&json["site"]),
                    url: text(&event["url"]),
                    kind: text(&event["kind"]),
                    message,
                }
            }
            None => Self { message, ..Self::default() },
        }
    }
}

impl Refusal {
    /// Returns `None` for a copy that says nothing about the site, or about the checked page.
    pub(super) fn of(copy: &v1::RefusedEvent, subject: &Subject) -> Option<Self> {
        let site = subject.site.as_str();
        let sent = SentFields::of(copy);
        let named_site = canonical::site(&sent.site).unwrap_or_default();
        let address = Url::parse(&sent.url).ok();
        let is_own_page = address.as_ref().and_then(Url::host_str).is_some_and(|host| is_within(host, site));
        let names_site = canonical::is_same_site(&copy.site, site) || is_host_of(&named_site, site);
        let is_related = names_site
            || is_own_page
            || if named_site.is_empty() {
                mentions(copy, site)
            } else {
                !similar(&named_site, [site]).is_empty()
            };

        // A token of another site has sent it. That is a clue only while this site gets nothing.
        let is_event =
            matches!(copy.content, Some(Content::Event(_) | Content::Json(_))) || copy.message.is_empty();
        let is_of_stranger = copy.site.is_empty()
            && is_event
            && (!named_site.is_empty() || copy.reason() == Reason::SiteNotAllowed);
        let is_whole_post =
            !is_of_stranger && copy.site.is_empty() && copy.reason() == Reason::SiteNotAllowed;
        let cause = if !is_whole_post {
            Cause::Rejected(copy.reason().name())
        } else if copy.cause() == v1::Cause::OriginNotAllowed {
            Cause::Origin(address.map(|url| url.origin().ascii_serialization()).unwrap_or_default())
        } else if names_site || named_site.is_empty() {
            Cause::UnknownSite
        } else {
            Cause::OtherSite(named_site.to_string())
        };
        let is_relevant = match cause {
            // Without data-site, a page on a test host names that host.
            Cause::OtherSite(_) => true,
            // The edge has the named site, so a similar name is another site.
            Cause::Origin(_) if !named_site.is_empty() => names_site || is_own_page,
            _ => is_related,
        };
        let path = canonical::url(site, &sent.url, &KeepParams::default()).map(|page| page.url.into_owned());
        let path = path.unwrap_or_default();
        if !is_relevant || subject.path.as_ref().is_some_and(|checked| *checked != path) {
            return None;
        }
        let why = match &cause {
            Cause::UnknownSite => format!("the edge did not have the site {site}"),
            Cause::OtherSite(name) => format!("the edge does not have the site {}", quoted(name)),
            Cause::Origin(_) => "the edge does not accept this origin".to_owned(),
            Cause::Rejected(reason) => format!("{reason}: {}", sent.message),
        };
        let time = EventTime::from_unix_ms(copy.refused_at_ms);
        let row = EventRow {
            id: copy.id.iter().map(|byte| format!("{byte:02x}")).collect(),
            time: subject.calendar.format(time),
            outcome: Outcome::Refused,
            why,
            kind: cut(&sent.kind),
            url: cut(without_query(&sent.url)),
            ..EventRow::default()
        };
        Some(Self {
            time,
            row,
            is_related: is_related && !is_of_stranger,
            is_own_page,
            path,
            cause,
            message: sent.message,
        })
    }
}

/// Searches content whose form is unknown, such as a post of another product's tracker.
fn mentions(copy: &v1::RefusedEvent, site: &str) -> bool {
    let Some(Content::Event(bytes) | Content::Json(bytes) | Content::Other(bytes)) = &copy.content else {
        return false;
    };
    String::from_utf8_lossy(bytes).contains(site)
}

/// Returns a finding for each cause. `total_events` is the number of counted events in the period of the refusals.
pub(super) fn findings(
    refusals: &[&Refusal],
    events: &[CountedEvent],
    total_events: usize,
    subject: &Subject,
) -> Vec<Finding> {
    let last_counted: BTreeMap<&str, EventTime> =
        events.iter().map(|event| (without_query(event.url()), event.time)).collect();
    // An edge turns away all posts of a page or none, so a later event of the page shows that the cause is gone.
    let is_corrected = |refusal: &Refusal| {
        !matches!(refusal.cause, Cause::Rejected(_))
            && last_counted.get(refusal.path.as_str()).is_some_and(|time| *time > refusal.time)
    };
    let mut by_cause: BTreeMap<&Cause, Vec<&Refusal>> = BTreeMap::new();
    for refusal in refusals.iter().copied().filter(|refusal| !is_corrected(refusal)) {
        by_cause.entry(&refusal.cause).or_default().push(refusal);
    }
    let has_readers = events.iter().any(CountedEvent::is_of_person);
    let mut findings: Vec<Finding> =
        by_cause.values().filter_map(|group| finding(group, has_readers, total_events, subject)).collect();
    findings.sort_by_key(|finding| finding.severity);
    findings.truncate(MAX_FINDINGS);
    findings
}

/// Returns the remedy for an edge that lacks a site.
pub fn advise_adding_site(site: &str) -> String {
    format!("Add the site in Settings. Or add {site} to --sites of the edge, and restart it.")
}

/// Returns the remedy for an edge that refuses a site's events from an origin.
pub fn advise_adding_origin(site: &str, origin: &str) -> String {
    format!(
        "If these pages are yours, add their origin to the site's other hosts in Settings. Or add {site}={origin} to --sites of the \
         edge: a site with such an entry needs one for each of its origins, also for its own."
    )
}

fn finding(group: &[&Refusal], has_readers: bool, total_events: usize, subject: &Subject) -> Option<Finding> {
    let site = &subject.site;
    let latest = group.iter().max_by_key(|refusal| refusal.time)?;
    let posts = counted(group.len(), "post");
    // Copies of a site's pages on other hosts keep its tracker, and are rightly refused.
    let is_loss = group.iter().any(|refusal| refusal.is_own_page || (refusal.is_related && !has_readers));
    let finding = match &latest.cause {
        Cause::UnknownSite if subject.is_added => Finding::notice(
            "unknown-site",
            format!("An edge turned away {posts} while it did not have the site {site}."),
            "The site is in Settings now. If this goes on, give that edge a token for the site.",
        ),
        Cause::UnknownSite => Finding::problem(
            "unknown-site",
            format!("An edge does not have the site {site}, and turned away {posts}."),
            advise_adding_site(site),
        ),
        Cause::OtherSite(name) => Finding::new(
            Severity::problem_if(is_loss),
            "other-site",
            format!("An edge turned away {posts} for the site {}, which it does not have.", quoted(name)),
            format!("If these are pages of {site}, write data-site=\"{site}\" on the tracker's script."),
        ),
        Cause::Origin(origin) => {
            let (pages, allowed) = match origin.as_str() {
                "" => ("pages of another origin".to_owned(), "ORIGIN"),
                "null" => ("pages that were opened as files".to_owned(), "*"),
                origin => (cut(origin), origin),
            };
            Finding::new(
                Severity::problem_if(is_loss),
                "origin",
                format!("An edge turned away {posts} from {pages}, which may not send events of {site}."),
                advise_adding_origin(site, &cut(allowed)),
            )
        }
        Cause::Rejected(reason) => Finding::new(
            Severity::problem_if(group.len() * RARE >= total_events),
            "rejected",
            format!("Rejected as {reason}: {}.", counted(group.len(), "event")),
            format!(
                "The latest: {}. `tidemark events --refused --reason {reason}` lists them.",
                latest.message
            ),
        ),
    };
    Some(finding.on(group.iter().map(|refusal| refusal.row.url.as_str())))
}
