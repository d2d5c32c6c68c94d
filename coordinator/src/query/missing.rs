//! Entries for missing data in the facts of an answer.

use super::node_partial::CollectedPartials;
use super::scheduler::MissingShard;
use crate::cluster::routing::{NO_NODES, ReadRouting};
use std::collections::BTreeMap;
use tidemark_model::query::partial::PartialFacts;
use tidemark_proto::v1::{self, Cause};

/// Makes an answer partial if there is a reason.
pub(super) fn add(facts: &mut v1::Facts, missing: Option<v1::Missing>) {
    if let Some(missing) = missing {
        facts.complete = false;
        facts.missing.push(missing);
    }
}

/// Returns true if the shards that have answered may lack events, or their facts may be off.
pub(super) fn has_gaps(collected: &CollectedPartials) -> bool {
    let mut facts = PartialFacts::default();
    note_gaps(&mut facts, collected);
    let mut replies = collected.replies.iter().map(|reply| &reply.content);
    !facts.gaps.is_empty()
        || collected.disputed_replacement().is_some()
        || replies.any(|own| !own.partial.facts.gaps.is_empty())
}

/// Notes the gaps that no single node can see.
pub(super) fn note_gaps(facts: &mut PartialFacts, collected: &CollectedPartials) {
    if !collected.agree_on_history() && facts.gaps.is_empty() {
        facts.note_gap_with(
            Cause::Unavailable,
            "an old day is being merged into its month, and nodes disagree about it; ask again".to_owned(),
        );
    }
    if collected.missing.contains_key(&0) && facts.history_digest != 0 {
        facts.note_gap_with(
            Cause::Unavailable,
            "the first shard is missing, and with it any totals of whole sites for old days".to_owned(),
        );
    }
}

/// Adds the answered and the missing shards.
pub(super) fn note_shards(facts: &mut v1::Facts, collected: &CollectedPartials, routing: &ReadRouting) {
    let answered: usize = collected.replies.iter().map(|reply| reply.answered.len()).sum();
    let shards = answered + collected.missing.len();
    assert_eq!(shards, routing.shard_count() as usize, "every shard counts once, or is missing");
    let mut missing = shard_entries(routing, &collected.missing);
    missing.append(&mut facts.missing);
    facts.complete = missing.is_empty();
    facts.shards_asked = routing.shard_count();
    facts.shards_answered = answered as u32;
    facts.missing = missing;
    if collected.disputed_replacement().is_some() {
        facts.hints.push("A day is being compacted, so late and rejected may be off. Ask again.".to_owned());
    }
}

/// Returns an entry per node and reason.
pub(super) fn shard_entries(
    routing: &ReadRouting,
    missing: &BTreeMap<u32, MissingShard>,
) -> Vec<v1::Missing> {
    let mut counts: BTreeMap<&MissingShard, usize> = BTreeMap::new();
    for shard in missing.values() {
        *counts.entry(shard).or_default() += 1;
    }
    let entry = |(shard, count): (&MissingShard, usize)| {
        let (node, cause, reason) = match shard {
            MissingShard::NoReader if routing.view().nodes().next().is_none() => {
                ("no node".to_owned(), Cause::Unavailable, NO_NODES.to_owned())
            }
            MissingShard::NoReader => (
                "no node".to_owned(),
                Cause::Unavailable,
                format!("no node is ready to answer for {count} shards yet"),
            ),
            MissingShard::Failed { peer, reason, cause } => (peer.to_string(), *cause, reason.to_string()),
        };
        routing.missing_entry(node, count, cause, reason)
    };
    counts.into_iter().map(entry).collect()
}
