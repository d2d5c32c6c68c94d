//! Blocks whose first attempt may have met a lower limit on the age of events.
//!
//! A repeated block is a duplicate as a whole. So its acknowledgement must reject the same events as the first one.

use super::Inner;
use std::cmp::Reverse;
use tidemark_model::cluster::identity_scope::IdentityScope;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::split::{KnownParts, SplitBatch};
use tidemark_model::data::blocks::time_filter::filter_by_time;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Block that has fewer events under a lower limit.
pub(super) struct AgedBlock {
    /// Position in its group.
    pub(super) position: usize,
    pub(super) received: v1::Block,
    /// Limits with the block that each of them leaves, the present one first.
    forms: Vec<(TimeRules, v1::Block)>,
}

impl Inner {
    /// Returns the limits below `times` that nodes have used recently, the highest first.
    pub(super) fn lower_limits(&self, times: TimeRules, now: EventTime) -> Vec<TimeRules> {
        let rules = self.acceptance.rules();
        let all = rules.alternatives(now).into_iter().map(|other| other.times).chain([self.rules.times]);
        let mut lower: Vec<TimeRules> = all.filter(|other| other.oldest() < times.oldest()).collect();
        lower.sort_by_key(|other| Reverse(other.oldest()));
        lower
    }

    /// Returns `None` if all limits leave the same events of a block.
    pub(super) fn aged_block(
        &self,
        position: usize,
        block: &v1::Block,
        times: TimeRules,
        lower: &[TimeRules],
    ) -> Option<AgedBlock> {
        let shards = self.rules.shards;
        filter_by_time(block, *lower.last()?, shards)?;
        let mut forms = Vec::new();
        for &limit in [&times].into_iter().chain(lower) {
            forms.push((
                limit,
                filter_by_time(block, limit, shards).map_or_else(|| block.clone(), |filtered| filtered.block),
            ));
        }
        forms.dedup_by_key(|(_, form)| form.event_count);
        (forms.len() > 1).then(|| AgedBlock { position, received: block.clone(), forms })
    }

    /// Returns for each block the limit of its first attempt, or the present one. `ids` has the stored identities of the whole group.
    /// `None` if an owner or the store does not answer.
    pub(super) async fn find_first_limits(
        &self,
        blocks: &[AgedBlock],
        ids: &[BlockId],
    ) -> Option<Vec<TimeRules>> {
        let shards = self.rules.shards;
        let mut splits = Vec::new();
        for aged in blocks {
            for (_, form) in &aged.forms {
                let stored = v1::Block { producer: ids[aged.position].producer.to_wire(), ..form.clone() };
                splits.push(SplitBatch { blocks: vec![stored], ..SplitBatch::default() });
            }
        }
        let asking = self.find_known(&splits, self.clock.now(), &[IdentityScope::Unscoped]);
        let known = tokio::time::timeout(self.router.timeout, asking).await.ok()?;
        let KnownParts { sizes, committed } = known.ok()?;
        let mut known = KnownParts { committed, ..KnownParts::default() };
        let mut rest = &splits[..];
        let mut limits = Vec::with_capacity(blocks.len());
        for aged in blocks {
            let id = ids[aged.position];
            let (forms, later) = rest.split_at(aged.forms.len());
            rest = later;
            known.sizes = sizes.get(&id).map(|&size| (id, size)).into_iter().collect();
            limits.push(aged.forms[known.find_counted(forms.iter(), shards).unwrap_or(0)].0);
        }
        Some(limits)
    }
}
