//! The one judge of a cluster's health.
//!
//! The functions are pure.
//!
//! A coordinator judges the reports of the nodes. It cannot see that it is unreachable itself, and it runs no queries of its own. For such
//! conditions `tidemark doctor` collects a [`Visit`], which the same table judges.

mod conditions;
mod edges;
mod evidence;
pub(crate) mod flow;
pub(crate) mod format;
pub(crate) mod region_differences;
mod sample_window;
mod visit;

pub use conditions::CONDITIONS;
pub use visit::{Probe, Unanswered, Visit};

pub(crate) use sample_window::{CounterChange, RecentChanges, SampleWindow};

use crate::metrics::OwnCounters;
use evidence::{Cluster, Node};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_proto::v1::{self, Severity};
use tidemark_server::metrics::{Family, Gauge, Registry};
use tokio::time::Instant;

/// Severity of a condition that holds, and the problem as a sentence.
type Verdict = (Severity, String);
/// Verdicts by member. The empty name stands for the whole cluster.
type Verdicts = Vec<(String, Verdict)>;

/// Something that can be wrong with a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Condition {
    /// Name, which programs can rely on.
    pub name: &'static str,
    /// Description with the thresholds, for the manual.
    pub meaning: &'static str,
    /// Remedy, as sentences.
    pub remedy: &'static str,
    /// Stage of the event flow that it affects, or an empty text.
    pub stage: &'static str,
    /// Rule of Prometheus that reports it.
    pub alert: Option<Alert>,
    check: Option<Check>,
    visit: Option<fn(&Visit) -> Verdicts>,
}

#[derive(Clone, Copy, Debug)]
enum Check {
    Cluster(fn(&Cluster<'_>) -> Option<Verdict>),
    /// For each member, including failed nodes.
    Member(fn(&v1::Member, &Cluster<'_>) -> Option<Verdict>),
    /// For each node that has reported its status.
    Node(fn(&Node<'_>) -> Option<Verdict>),
}

/// Rule of Prometheus on the metric `tidemark_condition`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alert {
    /// Name of the rule, and of its section in the runbook.
    pub name: &'static str,
    /// True if it needs action at once. Otherwise it can wait for working hours.
    pub is_page: bool,
    /// Lowest severity that counts.
    pub from: Severity,
    /// Minutes for which the condition must hold.
    pub minutes: u32,
    /// True if the condition comes and goes with requests. It must then hold in each third of that time.
    pub is_intermittent: bool,
}

impl Alert {
    const fn ticket(name: &'static str, from: Severity, minutes: u32) -> Self {
        Self { name, is_page: false, from, minutes, is_intermittent: false }
    }

    const fn page(name: &'static str, from: Severity, minutes: u32) -> Self {
        Self { is_page: true, ..Self::ticket(name, from, minutes) }
    }

    const fn intermittent(self) -> Self {
        Self { is_intermittent: true, ..self }
    }
}

impl Condition {
    const fn new(name: &'static str, meaning: &'static str) -> Self {
        Self { name, meaning, remedy: "", stage: "", alert: None, check: None, visit: None }
    }

    const fn remedy(self, remedy: &'static str) -> Self {
        Self { remedy, ..self }
    }

    const fn stage(self, stage: &'static str) -> Self {
        Self { stage, ..self }
    }

    const fn alert(self, alert: Alert) -> Self {
        Self { alert: Some(alert), ..self }
    }

    const fn of_cluster(self, check: fn(&Cluster<'_>) -> Option<Verdict>) -> Self {
        Self { check: Some(Check::Cluster(check)), ..self }
    }

    const fn of_members(self, check: fn(&v1::Member, &Cluster<'_>) -> Option<Verdict>) -> Self {
        Self { check: Some(Check::Member(check)), ..self }
    }

    const fn of_nodes(self, check: fn(&Node<'_>) -> Option<Verdict>) -> Self {
        Self { check: Some(Check::Node(check)), ..self }
    }

    const fn of_visit(self, check: fn(&Visit) -> Verdicts) -> Self {
        Self { visit: Some(check), ..self }
    }

    /// Returns true if only `tidemark doctor` has the evidence for it.
    pub const fn needs_visit(&self) -> bool {
        self.check.is_none()
    }

    fn verdicts(&self, cluster: &Cluster<'_>) -> Verdicts {
        let named = |name: &str, verdict: Option<Verdict>| Some((name.to_owned(), verdict?));
        match self.check {
            None => Vec::new(),
            Some(Check::Cluster(check)) => named("", check(cluster)).into_iter().collect(),
            Some(Check::Member(check)) => {
                cluster.members().filter_map(|member| named(&member.id, check(member, cluster))).collect()
            }
            Some(Check::Node(check)) => {
                cluster.nodes.iter().filter_map(|node| named(node.id, check(node))).collect()
            }
        }
    }
}

fn findings(verdicts: impl Fn(&Condition) -> Verdicts) -> Vec<v1::Finding> {
    let of_condition = |condition: &'static Condition| {
        verdicts(condition).into_iter().map(|(member, (severity, problem))| v1::Finding {
            condition: condition.name.to_owned(),
            severity: severity.into(),
            member,
            problem,
            remedy: condition.remedy.to_owned(),
            stage: condition.stage.to_owned(),
        })
    };
    most_severe_first(CONDITIONS.iter().flat_map(of_condition).collect())
}

/// Sorts findings by severity, and keeps the most severe one of each condition and member.
pub fn most_severe_first(mut findings: Vec<v1::Finding>) -> Vec<v1::Finding> {
    findings.sort_by_key(|finding| Reverse(finding.severity));
    let mut seen = BTreeSet::new();
    findings.retain(|finding| seen.insert((finding.condition.clone(), finding.member.clone())));
    findings
}

/// Judges a report with the changes of the last seconds, and with those of the last minute.
pub(crate) fn judge(
    flow: &v1::Flow,
    recent: &RecentChanges,
    last_minute: &RecentChanges,
) -> Vec<v1::Finding> {
    let cluster = Cluster::of(flow, recent, last_minute);
    findings(|condition| condition.verdicts(&cluster))
}

/// Judges a report in place of a coordinator, if none does. `before` are the members `elapsed` earlier.
pub fn judge_report(flow: &v1::Flow, before: &[v1::Member], elapsed: Duration) -> Vec<v1::Finding> {
    let mut samples = SampleWindow::default();
    let start = Instant::now();
    samples.push(start, before, OwnCounters::default());
    samples.push(start + elapsed, &flow.members, OwnCounters::default());
    judge(flow, &samples.recent(), &samples.last_minute())
}

/// Judges the evidence that only a visitor has.
pub fn judge_visit(visit: &Visit) -> Vec<v1::Finding> {
    findings(|condition| condition.visit.map(|check| check(visit)).unwrap_or_default())
}

tidemark_server::metrics! {
    /// Findings as a metric.
    pub struct HealthMetrics { prefix: "tidemark", from: "coordinator", scope: [] }
    "Health" {
        /// Severity of a condition. 0: it does not hold; 1: notice; 2: warning; 3: critical.
        condition: Family<Gauge> [condition, node],
    }
}

/// Returns a registry with the findings of a report. Each scrape gets its own, so that no value outlives its member.
pub(crate) fn to_metrics(flow: &v1::Flow) -> Registry {
    let mut registry = Registry::default();
    let severities = HealthMetrics::register(&mut registry).of([]).condition;
    for condition in CONDITIONS {
        match condition.check {
            None => {}
            Some(Check::Cluster(_)) => _ = severities.with([condition.name, ""]),
            Some(Check::Member(_) | Check::Node(_)) => {
                for node in flow.members.iter().filter(|member| member.role == "node") {
                    severities.with([condition.name, &node.id]);
                }
            }
        }
    }
    for finding in &flow.findings {
        severities.with([&finding.condition, &finding.member]).set(finding.severity);
    }
    registry
}
