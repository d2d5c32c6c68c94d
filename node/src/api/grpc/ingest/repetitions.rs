//! Batches that may repeat an attempt under other rules: of earlier settings, or of another node.
//!
//! Rules decide which events of a batch count, and in which shards. So a repetition is recognised only if it is split like the first attempt.
//! Owners are asked only if the splits differ.

use super::Inner;
use super::rows::block_ids;
use crate::api::grpc::acceptance::{read_blocks, write_blocks};
use crate::ingest::refusal::refusal;
use futures::StreamExt as _;
use futures::future::try_join_all;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::regions::parts::CoverageByShard;
use tidemark_model::cluster::identity_scope::IdentityScope;
use tidemark_model::cluster::member::Member;
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::blocks::split::{
    KnownBlockSizes, KnownParts, ReceivedBatch, SplitBatch, SplitRules, choose_split,
};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_proto::v1;
use tidemark_proto::v1::{Reason, RefusalReason};
use tonic::Status;

impl Inner {
    /// Returns the split of the first attempt of a batch if the cluster has some of its blocks in one of `scopes`, and otherwise `current`.
    ///
    /// # Errors
    /// If an owner or the store does not answer. Nothing was counted.
    pub(super) async fn split_as_before(
        &self,
        received: ReceivedBatch<'_>,
        rules: &SplitRules<'_>,
        sealed_at: EventTime,
        current: SplitBatch,
        scopes: &[IdentityScope],
    ) -> Result<SplitBatch, v1::Refusal> {
        let earlier = self.other_splits(received, rules, &current);
        // Events may have become too old since the first attempt.
        let has_too_late = current.rejected.iter().any(|rejection| rejection.reason() == Reason::TooLate);
        let any_age = SplitRules { times: TimeRules::ANY_AGE, ..*rules };
        let younger = has_too_late.then(|| received.split(&any_age).ok()).flatten();
        let younger =
            younger.filter(|split| received.clock.is_seal_time || split.blocks.iter().any(has_derived_id));
        // The lookup needs the commits. Until they are loaded, such a batch is accepted as it is now, and its reply may differ from the first one.
        let younger = younger.filter(|_| self.history.committed().is_loaded());
        if earlier.is_empty() && younger.is_none() {
            return Ok(current);
        }
        let other_rules = earlier.len();
        let mut splits: Vec<SplitBatch> = [current].into_iter().chain(earlier).chain(younger).collect();
        let known =
            tokio::time::timeout(self.router.timeout, self.find_known(&splits, sealed_at, scopes)).await;
        let known = known.unwrap_or_else(|_| Err(Status::deadline_exceeded("no reply in time")));
        let known = known.map_err(|status| {
            let message =
                format!("cannot ask the owners for earlier blocks of the batch: {}", status.message());
            refusal(RefusalReason::OwnerUnavailable, message)
        })?;
        if let Some(at) = known.find_counted(splits.iter(), rules.shards) {
            return Ok(splits.swap_remove(at));
        }
        // An attempt that was counted in part is completed under its rules. No node has accepted events of any age.
        let earlier = splits.drain(1..).take(other_rules).collect();
        Ok(choose_split(splits.swap_remove(0), earlier, &known.sizes, rules.shards))
    }

    /// Returns the splits under other rules that have other blocks than `current`.
    fn other_splits(
        &self,
        received: ReceivedBatch<'_>,
        rules: &SplitRules<'_>,
        current: &SplitBatch,
    ) -> Vec<SplitBatch> {
        // An event with an id that was rejected has left no block, so it may count now. Refused events are sent again in this way.
        let has_only_ids =
            current.blocks.iter().all(|block| block.event_count == 0 || has_single_event(block));
        let mut splits = Vec::new();
        for other in self.acceptance.rules().alternatives(received.now) {
            let Ok(keep_params) = KeepParams::parse(other.keep_params.iter().map(String::as_str)) else {
                continue;
            };
            let keep_params = &keep_params.with_sources(rules.keep_params.sources().clone());
            let times = if has_only_ids { other.times.or(rules.times) } else { other.times };
            splits.extend(received.split(&SplitRules { keep_params, times, ..*rules }));
        }
        splits.retain(|split| split.block_sizes(rules.shards) != current.block_sizes(rules.shards));
        splits
    }

    /// Returns the blocks of these splits that owners have in their journals, or that commits cover, by the identities of their sender.
    pub(super) async fn find_known(
        &self,
        splits: &[SplitBatch],
        sealed_at: EventTime,
        scopes: &[IdentityScope],
    ) -> Result<KnownParts, Status> {
        let shards = self.rules.shards;
        let given: Vec<BlockId> = splits.iter().flat_map(|split| block_ids(split, shards)).collect();
        let mut given_by_stored = HashMap::new();
        for scope in scopes {
            given_by_stored.extend(scope.row_blocks(&given).into_iter().zip(given.iter().copied()));
        }
        let ids: HashSet<BlockId> = given_by_stored.keys().copied().collect();
        let mut wanted = CoverageByShard::new();
        for id in &ids {
            wanted.entry(id.shard).or_default().insert(id.producer, id.seq);
        }
        let routing = Arc::clone(&self.router.routing.borrow());
        let writers = wanted.keys().flat_map(|&shard| routing.placement.writers(shard));
        let owners: BTreeMap<&str, &Member> = writers.map(|writer| (writer.id.as_str(), writer)).collect();
        let by_owner = try_join_all(owners.values().map(|owner| self.known_to(owner, &ids, &wanted))).await?;
        let mut known = KnownParts::default();
        for (stored, size) in by_owner.into_iter().flatten() {
            let Some(&id) = given_by_stored.get(&stored) else { continue };
            let known_size = known.sizes.entry(id).or_default();
            *known_size = known_size.or(size);
        }
        let first_buckets = splits.iter().flat_map(|split| split.first_buckets(shards));
        let mut unsized_parts: Vec<(BlockId, BucketStart)> =
            first_buckets.filter(|(id, _)| known.sizes.get(id) == Some(&None)).collect();
        unsized_parts.sort_by_key(|(_, bucket)| *bucket);
        if !unsized_parts.is_empty() {
            let buckets =
                unsized_parts.iter().map(|(_, bucket)| *bucket).chain([BucketStart::containing(sealed_at)]);
            self.history.refresh_buckets(&buckets.collect::<Vec<_>>()).await;
        }
        for (id, bucket) in unsized_parts {
            let committed = self.history.load_day(DayStart::of(bucket)).await;
            let committed = committed.map_err(|error| Status::unavailable(error.to_string()))?;
            let mut stored = scopes.iter().flat_map(|scope| scope.row_blocks(&[id]));
            if stored.any(|stored| committed.covers(bucket, stored) == Ok(true)) {
                known.committed.insert((id, bucket));
            }
        }
        Ok(known)
    }

    /// Returns those of these blocks that one owner knows. `wanted` has the same blocks as `ids`.
    async fn known_to(
        &self,
        owner: &Member,
        ids: &HashSet<BlockId>,
        wanted: &CoverageByShard,
    ) -> Result<KnownBlockSizes, Status> {
        let shards = self.rules.shards;
        let known = if owner.id == self.id {
            self.known_blocks(wanted).await?
        } else {
            let mut client = self.peers.acceptance_client(owner).map_err(unavailable)?;
            read_blocks(client.find_known_blocks(write_blocks(wanted, shards)).await?.get_ref(), shards)?
        };
        let is_known =
            |id: &&BlockId| known.get(&id.shard).is_some_and(|blocks| blocks.contains(id.producer, id.seq));
        let mut sizes: KnownBlockSizes = ids.iter().filter(is_known).map(|id| (*id, None)).collect();
        if !known.is_empty() {
            sizes.extend(self.journaled_at(owner, &known).await?);
        }
        Ok(sizes)
    }

    /// Returns those of these blocks that an owner has in its journal.
    async fn journaled_at(
        &self,
        owner: &Member,
        wanted: &CoverageByShard,
    ) -> Result<KnownBlockSizes, Status> {
        let shards = self.rules.shards;
        let request =
            v1::PullRequest { shard_count: shards.get(), wanted: write_blocks(wanted, shards).shards };
        let mut batches = if owner.id == self.id {
            self.anti_entropy.blocks(request)?.boxed()
        } else {
            self.peers.client(owner).map_err(unavailable)?.pull_blocks(request).await?.into_inner().boxed()
        };
        let mut sizes = KnownBlockSizes::new();
        while let Some(batch) = batches.next().await {
            for block in batch?.blocks {
                sizes.extend(BlockId::of(&block, shards).map(|id| (id, Some(block.event_count))));
            }
        }
        Ok(sizes)
    }
}

fn has_derived_id(block: &v1::Block) -> bool {
    ProducerId::from_wire(&block.producer).is_some_and(ProducerId::has_derived_ids)
}

fn has_single_event(block: &v1::Block) -> bool {
    ProducerId::from_wire(&block.producer).is_some_and(ProducerId::has_single_events)
}

fn unavailable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}
