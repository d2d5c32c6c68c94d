//! Makes the blocks of a batch of rows, with the identities under which they are stored.
//!
//! The scope of a batch is that of its sites.
//!
//! The scope depends only on the events. So it is the same with any token, and through any coordinator.

use super::future_events::{FutureRecord, may_have_record, reject_latest};
use super::identities::{Candidates, Lookup};
use super::site_parts::{SitePart, sites_in};
use super::{Inner, refusal_reason};
use crate::ingest::refusal::refusal;
use std::borrow::Cow;
use std::collections::HashMap;
use tidemark_model::cluster::identity_scope::{IdentityScope, SiteSet};
use tidemark_model::data::blocks::block::{BlockId, MAX_BLOCK_EVENTS, ProducerId};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{BatchError, ReceivedBatch, SplitBatch, SplitRules};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

/// Blocks of a batch.
#[derive(Default)]
pub(super) struct RowBlocks {
    /// Decisions that must be stored before any event counts.
    pub(super) records: Vec<v1::Block>,
    pub(super) split: SplitBatch,
}

impl Inner {
    /// Splits a batch like its first attempt. `withheld` has the sites whose events the token does not permit; `None` if no other token can have
    /// sent the batch.
    ///
    /// # Errors
    /// If the batch is invalid, or an owner or the store does not answer. Nothing was counted.
    pub(super) async fn make_blocks(
        &self,
        received: ReceivedBatch<'_>,
        rules: &SplitRules<'_>,
        withheld: Option<SiteSet>,
    ) -> Result<RowBlocks, v1::Refusal> {
        let batch = received.batch;
        let producer =
            ProducerId::from_wire(&batch.producer).filter(|_| batch.events.len() <= MAX_BLOCK_EVENTS);
        let Some(producer) = producer else {
            let error = received.split(rules).err().unwrap_or(BatchError::Producer(batch.producer.len()));
            return Err(invalid(error));
        };
        let whole = SitePart { sites: sites_in(&batch.events), earlier_scope: None };
        let (blocks, given) = self.make_part(received, rules, producer, &whole).await?;
        let Some(withheld) = withheld else { return Ok(blocks) };
        let parts = self.find_site_parts(producer, &given, &whole.sites, withheld).await?;
        if parts.is_empty() {
            return Ok(blocks);
        }
        drop(blocks);
        let mut merged = RowBlocks::default();
        for (at, part) in parts.iter().enumerate() {
            let (batch, positions) = part.select(batch, at == 0);
            let (blocks, _) =
                self.make_part(ReceivedBatch { batch: &batch, ..received }, rules, producer, part).await?;
            merged.add(blocks, &positions);
        }
        Ok(merged)
    }

    /// Returns the blocks of events that share a scope, and their identities as the sender gave them.
    async fn make_part(
        &self,
        received: ReceivedBatch<'_>,
        rules: &SplitRules<'_>,
        producer: ProducerId,
        part: &SitePart,
    ) -> Result<(RowBlocks, Vec<BlockId>), v1::Refusal> {
        let ReceivedBatch { batch, clock, now } = received;
        let sealed_at =
            if batch.sealed_at_ms == 0 { now } else { EventTime::from_unix_ms(batch.sealed_at_ms) };
        let mut batch = Cow::Borrowed(batch);
        let scope = IdentityScope::for_batch(producer, &part.sites);
        // The first one is that of new blocks.
        let mut scopes = vec![scope, IdentityScope::Unscoped];
        if producer.is_reserved() {
            // Its blocks would pass for events with ids, or for those of another scope.
            batch.to_mut().producer = scope.producer(producer).to_wire();
            scopes.pop();
        } else if self.acceptance.scopes().stays_unscoped(sealed_at, now) {
            scopes.reverse();
        }
        scopes.extend(part.earlier_scope);

        // Times that are converted from the sender's clock are never from the future.
        let may_become_acceptable =
            clock.is_seal_time && clock.offset_ms.is_none() && may_have_record(&batch);
        let mut record = None;
        if may_become_acceptable
            && let Some(place) = FutureRecord::new(producer, batch.seq, &part.sites, rules.shards)
        {
            match place.find(self, batch.events.len()).await {
                0 => record = Some(place),
                events => reject_latest(batch.to_mut(), events),
            }
        }
        let received = ReceivedBatch { batch: &batch, clock, now };
        let split = received.split(rules).map_err(invalid)?;
        let mut split = self.split_as_before(received, rules, sealed_at, split, &scopes).await?;
        let records =
            Vec::from_iter(record.and_then(|record| record.block(&batch, &split.rejected, sealed_at)));

        let sealed_since = if clock.is_seal_time { now.minus(rules.times.accept_late) } else { sealed_at };
        // A key holds for events of any age, but recent commits do not have the old ones.
        let old_buckets: HashMap<BlockId, BucketStart> = if clock.is_seal_time {
            split.first_buckets(rules.shards).filter(|(_, bucket)| bucket.time() < sealed_since).collect()
        } else {
            HashMap::new()
        };
        let oldest = old_buckets.values().min().map_or(sealed_since, |bucket| bucket.time());
        let lookup = if part.earlier_scope.is_some() || self.acceptance.scopes().may_be_unscoped(oldest) {
            Lookup::AllOwners
        } else {
            Lookup::Commits
        };
        let given = block_ids(&split, rules.shards);
        let candidates = candidates(&given, &scopes, &old_buckets);
        let stored = self.choose_identities(&candidates, lookup).await?;
        for (block, id) in split.blocks.iter_mut().zip(stored) {
            block.producer = id.producer.to_wire();
            block.seq = id.seq;
        }
        Ok((RowBlocks { records, split }, given))
    }
}

impl RowBlocks {
    /// Adds the blocks of the events at these positions of the batch.
    fn add(&mut self, part: Self, positions: &[u32]) {
        let SplitBatch { blocks, rejected, ignored } = &mut self.split;
        self.records.extend(part.records);
        blocks.extend(part.split.blocks);
        for rejection in part.split.rejected {
            rejected.push(v1::Rejection { index: positions[rejection.index as usize], ..rejection });
        }
        rejected.sort_by_key(|rejection| rejection.index);
        for name in part.split.ignored {
            match ignored.iter_mut().find(|other| other.why == name.why && other.name == name.name) {
                Some(other) => other.events += name.events,
                None => ignored.push(name),
            }
        }
    }
}

/// Returns the identity of each block.
pub(super) fn block_ids(split: &SplitBatch, shards: ShardCount) -> Vec<BlockId> {
    let ids: Vec<BlockId> = split.blocks.iter().filter_map(|block| BlockId::of(block, shards).ok()).collect();
    assert_eq!(ids.len(), split.blocks.len(), "a split has only valid identities");
    ids
}

fn candidates(
    given: &[BlockId],
    scopes: &[IdentityScope],
    old_buckets: &HashMap<BlockId, BucketStart>,
) -> Vec<Candidates> {
    let by_scope: Vec<Vec<BlockId>> = scopes.iter().map(|scope| scope.row_blocks(given)).collect();
    let mut candidates = Vec::with_capacity(given.len());
    for (at, id) in given.iter().enumerate() {
        let own = by_scope[0][at];
        let others = by_scope.iter().map(|ids| ids[at]).filter(|other| *other != own).collect();
        candidates.push(Candidates { own, others, old_bucket: old_buckets.get(id).copied() });
    }
    candidates
}

fn invalid(error: BatchError) -> v1::Refusal {
    refusal(refusal_reason(&error), error.to_string())
}
