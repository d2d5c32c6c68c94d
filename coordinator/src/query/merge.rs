//! Merges partials into an answer.
//!
//! Owns: the facts about the number of shards that were answered for.
//! Does not own: the merge of two partials (`tidemark_model::query::partial`), collecting them (`collector`), the entries for
//! missing shards and nodes (`missing`).

use super::missing;
use super::node_partial::CollectedPartials;
use crate::cluster::plan::ReadPlan;
use std::collections::BTreeSet;
use tidemark_model::data::time::Clock;
use tidemark_model::query::Query;
use tidemark_model::query::answer;
use tidemark_model::query::partial::{Partial, TooManyRows};
use tidemark_model::query::versus::add_open_bucket;
use tidemark_proto::v1;

/// Adds the elapsed part of the open bucket to the earlier numbers of an answer. `probed` is the answer to the probe of `query`.
pub(super) fn add_probe(answer: &mut v1::Answer, probed: v1::Answer, query: &Query) {
    add_open_bucket(answer, &probed, query);
    let (Some(facts), Some(probed)) = (&mut answer.facts, probed.facts) else { return };
    if facts.complete && !probed.complete {
        facts.complete = false;
        facts.shards_answered = probed.shards_answered;
        facts.missing = probed.missing;
    }
}

/// Makes an answer partial if there is a reason.
pub(super) fn add_missing(answer: &mut v1::Answer, missing: Option<v1::Missing>) {
    if let Some(missing) = missing {
        let facts = answer.facts.get_or_insert_default();
        facts.complete = false;
        facts.missing.push(missing);
    }
}

/// Merges all partials into an answer, with the facts for the current plan.
pub(super) fn answer(
    plan: &ReadPlan,
    collected: CollectedPartials,
    query: &Query,
    clock: &dyn Clock,
) -> Result<v1::Answer, TooManyRows> {
    let agree_on_history = collected.agree_on_history();
    let agree_on_folded_values = collected.agree_on_folded_values();
    let CollectedPartials { replies, missing: missing_shards } = collected;
    let mut merged = Partial::new(query);
    let mut answered = 0;
    let mut missing_nodes = BTreeSet::new();
    merged.merge_all(replies.iter().map(|reply| reply.content.partial.as_ref()));
    if !agree_on_history && merged.facts.gaps.is_empty() {
        merged.facts.note_gap(
            "an old day is being merged into its month, and nodes disagree about it; ask again".to_owned(),
        );
    }
    if !agree_on_folded_values {
        merged.facts.note_gap("a day with too many values is being compacted; ask again".to_owned());
    }
    if missing_shards.contains_key(&0) && merged.facts.history_digest != 0 {
        merged.facts.note_gap(
            "the first shard is missing, and with it any totals of whole sites for old days".to_owned(),
        );
    }
    if let Some(derived) = query.derived_order {
        let node_limit = query.to_node_wire().limit as usize;
        let mut by_sums = replies.iter().filter(|reply| !reply.content.reply.has_derived_order);
        if let Some(reply) = by_sums.find(|reply| reply.content.partial.has_step_with(node_limit)) {
            let gap = format!("{} cannot order all rows by {}: upgrade it", reply.peer, derived.name);
            merged.facts.note_gap(gap);
        }
    }
    for reply in &replies {
        answered += reply.answered.len();
        missing_nodes.extend(reply.content.reply.missing_nodes.iter().cloned());
    }
    let shards = answered + missing_shards.len();
    assert_eq!(shards, plan.shard_count() as usize, "every shard counts once, or is missing");
    // Read after the nodes replied, because their newest event may be younger than the query.
    let now = clock.now();
    let mut answer = answer::answer(merged.checked()?, query, now);
    let facts = answer.facts.get_or_insert_default();
    let mut missing = missing::shard_entries(plan, &missing_shards);
    missing.extend(missing::node_entry(plan, &missing_nodes, query.to, now));
    missing.append(&mut facts.missing);
    facts.complete = missing.is_empty();
    facts.shards_asked = plan.shard_count();
    facts.shards_answered = answered as u32;
    facts.missing = missing;
    Ok(answer)
}
