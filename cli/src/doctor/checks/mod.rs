//! Checks of an observed cluster. Pure functions.
//!
//! Owns: the list of checks, one file per subject.
//! Does not own: querying the cluster (`gather`), the form of the report.

mod certificates;
mod coordinators;
mod events;
mod members;
mod nodes;
mod wording;

use super::finding::Finding;
use super::gather::Observation;

pub(super) fn all(observed: &Observation) -> Vec<Finding> {
    let mut findings = Vec::new();
    members::check(observed, &mut findings);
    nodes::check(observed, &mut findings);
    coordinators::check(observed, &mut findings);
    events::check(observed, &mut findings);
    certificates::check(observed, &mut findings);
    findings.sort();
    findings.dedup();
    findings
}
