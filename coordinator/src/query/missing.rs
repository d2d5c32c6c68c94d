//! Entries for missing data in the facts of an answer.
//!
//! Owns: the entries for shards without a reply.
//! Does not own: the set of these shards (`scheduler`), events that a node may lack (the node tells it with its reply).

use super::scheduler::MissingShard;
use crate::cluster::plan::{NO_NODES, ReadPlan};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::data::event::DEFAULT_ACCEPT_LATE;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Maximum age of data that is only in memory and journals. It equals the default age up to which late events are accepted.
/// Older data is committed.
const MAX_UNCOMMITTED_AGE: Duration = DEFAULT_ACCEPT_LATE;

/// Returns an entry per node and reason.
pub(super) fn shard_entries(plan: &ReadPlan, missing: &BTreeMap<u32, MissingShard>) -> Vec<v1::Missing> {
    let mut counts: BTreeMap<&MissingShard, usize> = BTreeMap::new();
    for shard in missing.values() {
        *counts.entry(shard).or_default() += 1;
    }
    let entry = |(shard, count): (&MissingShard, usize)| {
        let (node, reason) = match shard {
            MissingShard::NoReader if plan.view().nodes().next().is_none() => {
                ("no node".to_owned(), NO_NODES.to_owned())
            }
            MissingShard::NoReader => {
                ("no node".to_owned(), format!("no node is ready to answer for {count} shards yet"))
            }
            MissingShard::Failed { peer, reason } => (peer.to_string(), reason.to_string()),
        };
        plan.missing_entry(node, count, reason)
    };
    counts.into_iter().map(entry).collect()
}

/// Returns an entry for the nodes that members of version 0.1 miss, if there are as many of them as a shard has owners. Then a block may exist
/// on these nodes only. Returns `None` if the whole range up to `to` is committed.
pub(super) fn node_entry(
    plan: &ReadPlan,
    missing_nodes: &BTreeSet<String>,
    to: EventTime,
    now: EventTime,
) -> Option<v1::Missing> {
    let is_committed = to <= now.minus(MAX_UNCOMMITTED_AGE);
    if missing_nodes.len() < usize::from(plan.replication().get()) || is_committed {
        return None;
    }
    let names: Vec<&str> = missing_nodes.iter().map(String::as_str).collect();
    let reason = "failed, or stopped without a handover: some events may be missing until they return";
    Some(plan.missing_entry(names.join(", "), 0, reason.to_owned()))
}
