//! Evidence that only a visitor of the cluster has.

use super::format::names;
use super::{Verdict, Verdicts};
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_model::cluster::member::Role;
use tidemark_proto::v1::{self, Severity};

/// Observations from outside the cluster.
#[derive(Clone, Debug, Default)]
pub struct Visit {
    /// Members that did not answer.
    pub unanswered: Vec<Unanswered>,
    /// Nodes that the first node sees; `None` if it did not answer.
    pub nodes: Option<BTreeSet<String>>,
    /// Role and name of other members, with the nodes that they see.
    pub views: Vec<(Role, String, BTreeSet<String>)>,
    /// Milliseconds by which the clocks of nodes are ahead of the visitor's.
    pub clocks_ahead_ms: Vec<(String, i64)>,
    /// Error of these offsets.
    pub clock_uncertainty: Duration,
    /// Milliseconds until the certificates of members end.
    pub certificates_left_ms: Vec<(String, i64)>,
    /// Result of queries about all sites; `None` if no coordinator was asked.
    pub probe: Option<Result<Probe, String>>,
}

/// Member that did not answer a request.
#[derive(Clone, Debug)]
pub struct Unanswered {
    /// Its role.
    pub role: Role,
    /// Its name or address.
    pub name: String,
    /// The error.
    pub error: String,
    /// True if the member is there, and has refused the visitor's token.
    pub is_denied: bool,
}

/// Answers about all sites.
#[derive(Clone, Debug, Default)]
pub struct Probe {
    /// Reasons for which the answer about the last two days is partial.
    pub missing: Option<String>,
    /// Facts of the answer about the last hour.
    pub facts: v1::Facts,
    /// Views of the last hour.
    pub views: u64,
}

impl Visit {
    pub(super) fn unanswered(&self, matches: impl Fn(&Unanswered) -> bool, problem: &str) -> Verdicts {
        let verdict = |member: &Unanswered| {
            (member.name.clone(), (Severity::Critical, format!("{problem}: {}.", member.error)))
        };
        self.unanswered.iter().filter(|member| matches(member)).map(verdict).collect()
    }

    pub(super) fn other_views(&self, role: Role, severity: Severity) -> Verdicts {
        let Some(expected) = &self.nodes else { return Vec::new() };
        let list = |nodes: &BTreeSet<String>| names(&nodes.iter().map(String::as_str).collect::<Vec<_>>());
        let others =
            self.views.iter().filter(|(member_role, _, nodes)| *member_role == role && nodes != expected);
        let verdict = |(_, name, nodes): &(Role, String, BTreeSet<String>)| {
            let lacking = list(&(expected - nodes));
            let further = list(&(nodes - expected));
            let problem = match (lacking.is_empty(), further.is_empty()) {
                (false, true) => format!("{name} does not see {lacking}."),
                (true, _) => format!("{name} also sees {further}."),
                (false, false) => format!("{name} sees {further} instead of {lacking}."),
            };
            (name.clone(), (severity, problem))
        };
        others.map(verdict).collect()
    }

    pub(super) fn probe(&self, check: impl Fn(&Probe) -> Option<Verdict>) -> Verdicts {
        let probe = self.probe.as_ref().and_then(|probe| probe.as_ref().ok());
        probe.and_then(check).map(|verdict| (String::new(), verdict)).into_iter().collect()
    }
}

/// Checks a number of each member.
pub(super) fn each(values: &[(String, i64)], check: impl Fn(&str, i64) -> Option<Verdict>) -> Verdicts {
    values.iter().filter_map(|(name, value)| Some((name.clone(), check(name, *value)?))).collect()
}
