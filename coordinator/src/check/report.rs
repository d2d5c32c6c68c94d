//! Report of a check.

use crate::output::readable::isolated;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MAX_EXAMPLES: usize = 3;
/// Longest text of a sender in a report, in characters.
const MAX_TEXT: usize = 200;

/// Result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Name under which the site counts.
    pub site: String,
    /// Start of the judged period, in RFC 3339 with the offset of the site.
    pub since: String,
    /// Time of the report, in the same form.
    pub now: String,
    /// Conclusion for programs.
    pub verdict: Verdict,
    /// Conclusion for people.
    pub summary: String,
    /// Problems first, then notices.
    pub findings: Vec<Finding>,
    /// Numbers of the judged events.
    pub counts: Counts,
    /// The period has more events, and only the newest were judged.
    pub sampled: bool,
    /// Parts of the cluster whose events could not be searched.
    pub missing: Vec<String>,
    /// Pages with a tracker, the last viewed first.
    pub pages: Vec<PageRow>,
    /// The newest events, the newest first.
    pub events: Vec<EventRow>,
}

/// Conclusion of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Events of people count, and no problem was found.
    Ok,
    /// At least one finding is a problem.
    Problems,
    /// No problem was found, but some events could not be searched.
    Incomplete,
    /// No event of a person has arrived.
    Waiting,
}

/// Weight of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Events are lost, or numbers are wrong.
    Problem,
    /// The numbers are right, but could say more; or the cause may be intended.
    Notice,
}

impl Severity {
    /// Returns [`Problem`](Self::Problem) if the condition holds, otherwise [`Notice`](Self::Notice).
    pub fn problem_if(condition: bool) -> Self {
        if condition { Self::Problem } else { Self::Notice }
    }
}

/// Fault, with its remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Weight.
    pub severity: Severity,
    /// Constant name for programs.
    pub name: String,
    /// Observation, in whole sentences.
    pub problem: String,
    /// Action, in whole sentences.
    pub remedy: String,
    /// Some of the pages that it concerns.
    pub examples: Vec<String>,
}

impl Finding {
    /// Creates a finding without examples.
    pub fn new(
        severity: Severity,
        name: &str,
        problem: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            severity,
            name: name.to_owned(),
            problem: problem.into(),
            remedy: remedy.into(),
            examples: Vec::new(),
        }
    }

    /// Creates a problem.
    pub fn problem(name: &str, problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::new(Severity::Problem, name, problem, remedy)
    }

    /// Creates a notice.
    pub fn notice(name: &str, problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::new(Severity::Notice, name, problem, remedy)
    }

    /// Adds the first few distinct pages as examples.
    pub(super) fn on<'a>(mut self, urls: impl IntoIterator<Item = &'a str>) -> Self {
        for url in urls.into_iter().map(cut) {
            if self.examples.len() == MAX_EXAMPLES {
                break;
            }
            if !url.is_empty() && !self.examples.contains(&url) {
                self.examples.push(url);
            }
        }
        self
    }
}

/// Numbers of events by their outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    /// Views by people.
    pub views: usize,
    /// Other events of people.
    pub other_events: usize,
    /// Requests that are not views, by the dimension `request`.
    pub requests: BTreeMap<String, usize>,
    /// Refused events and posts.
    pub refused: usize,
}

/// Fate of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Counted as a view.
    #[default]
    View,
    /// Counted as another event of a person.
    Event,
    /// Counted as a request that shows no page to a person.
    Request,
    /// Not counted.
    Refused,
}

/// Event as it was counted or refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EventRow {
    /// Id of the stored event, or of the copy of a refused one.
    pub id: String,
    /// Time of the event, or of its refusal.
    pub time: String,
    /// Fate.
    pub outcome: Outcome,
    /// Reason why the event is a request or was refused; otherwise empty.
    pub why: String,
    /// Kind as it counts.
    pub kind: String,
    /// URL as it counts; for a refused event as it was sent.
    pub url: String,
    /// Hash of the visitor; empty without one.
    pub visitor: String,
    /// Place in a visit: `starts`, `continues`, or empty without a visit.
    pub visit: String,
    /// Source and channel, like `Google (search)`.
    pub source: String,
    /// Measures that the event adds to.
    pub measures: Vec<String>,
    /// Dimensions that the schema has.
    pub dimensions: BTreeMap<String, String>,
    /// Values that a measure reads.
    pub values: BTreeMap<String, i64>,
    /// Names of dimensions that the schema lacks.
    pub ignored_dimensions: Vec<String>,
    /// Names of values that no measure reads.
    pub ignored_values: Vec<String>,
}

/// Facts that the tracker of a page has sent. The texts are from its latest view, and empty if absent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PageRow {
    /// URL as it counts.
    pub url: String,
    /// Views among the judged events.
    pub views: usize,
    /// The page has a time of publication, or the address of a story.
    pub story: bool,
    /// Headline.
    pub title: String,
    /// Author.
    pub author: String,
    /// Section.
    pub section: String,
    /// Time of publication.
    pub published_at: String,
    /// Sum of the engaged time.
    pub engaged_ms: Option<i64>,
    /// Latest load time.
    pub load_ms: Option<i64>,
}

impl Report {
    /// Adds findings, and draws the verdict from all of them.
    pub fn add_findings(&mut self, findings: impl IntoIterator<Item = Finding>) {
        self.findings.extend(findings);
        self.findings.sort_by_key(|finding| finding.severity);
        let problems = self.findings.iter().filter(|finding| finding.severity == Severity::Problem).count();
        let notices = self.findings.len() - problems;
        let site = &self.site;
        (self.verdict, self.summary) = if problems > 0 {
            (Verdict::Problems, format!("{site} is not counted right: {}.", counted(problems, "problem")))
        } else if !self.missing.is_empty() {
            let gaps = self.missing.join("; ");
            (Verdict::Incomplete, format!("No verdict: some events could not be searched ({gaps})."))
        } else if self.counts.views + self.counts.other_events == 0 {
            (Verdict::Waiting, format!("No event of a reader has arrived for {site}."))
        } else if notices > 0 {
            (Verdict::Ok, format!("{site} is counted right, with {}.", counted(notices, "notice")))
        } else {
            (Verdict::Ok, format!("All is well: {site} is counted right."))
        };
    }
}

/// Returns a number with its noun: `1 view`, `2 views`.
pub(super) fn counted(count: usize, noun: &str) -> String {
    match (count, noun.strip_suffix('y')) {
        (1, _) => format!("1 {noun}"),
        (_, Some(stem)) => format!("{count} {stem}ies"),
        (_, None) => format!("{count} {noun}s"),
    }
}

pub(super) fn cut(text: &str) -> String {
    match text.char_indices().nth(MAX_TEXT) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Returns a sender's text for use within a sentence.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", isolated(&cut(text)))
}
