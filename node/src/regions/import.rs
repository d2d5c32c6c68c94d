//! Pulls committed blocks of another region into commits of this one.
//!
//! Invariant: as for a flush, no two commits of a bucket cover the same block. A table is dropped if another commit got one of its blocks
//! first, and the next comparison finds the rest.

use super::wire::{read_bucket, unpack, within, write_bucket, write_coverage};
use super::{Exchange, ExchangeError, LIST_WITHIN, OtherRegion, POLL_EVERY, TRANSFER_WITHIN};
use crate::committed::history::HistoryError;
use crate::flush::{COMMIT_BYTES, GROUP_EVENTS, TABLE_EVENTS};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::commit::{CommitOutcome, listed_sites};
use tidemark_history::day::DayStart;
use tidemark_history::format::STORE_FORMAT;
use tidemark_history::jobs::JobError;
use tidemark_history::regions::parts::{CoverageByShard, SharedPart, WantedParts, table_of};
use tidemark_history::store::paths::{BucketSegment, ObjectPath};
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::time::{Instant, timeout};

/// Parts of one bucket that wait for their commit.
struct PendingTable {
    wanted: Arc<WantedParts>,
    parts: Vec<SharedPart>,
    events: usize,
    bytes: u64,
}

impl PendingTable {
    fn new(wanted: Arc<WantedParts>) -> Self {
        Self { wanted, parts: Vec::new(), events: 0, bytes: 0 }
    }

    fn add(&mut self, parts: Vec<SharedPart>) {
        for part in parts {
            self.events += part.block.event_count as usize;
            self.bytes += part.block.columns.len() as u64;
            self.parts.push(part);
        }
    }

    fn takes(&self, bucket: BucketStart) -> bool {
        self.wanted.bucket == bucket && self.events < TABLE_EVENTS && self.bytes < COMMIT_BYTES
    }
}

impl Exchange {
    /// Imports the wanted blocks of the shards that this node is the first owner of, forever.
    pub(super) async fn import_commits(&self, region: &OtherRegion) {
        // Days that have failed wait for the others.
        let mut failed_days = BTreeSet::new();
        loop {
            let shards = self.imported_shards();
            let due = region.progress().to_import(&shards, Instant::now());
            let Some(buckets) = due.iter().find(|buckets| !failed_days.contains(&DayStart::of(buckets[0].0)))
            else {
                failed_days.clear();
                _ = timeout(POLL_EVERY, region.compared.notified()).await;
                continue;
            };
            let imported = self.import(region, buckets, &shards).await;
            failed_days.extend(imported.is_err().then(|| DayStart::of(buckets[0].0)));
            region.note_history_step(imported).await;
        }
    }

    fn imported_shards(&self) -> Vec<ShardId> {
        let routing = self.routing();
        let first_owned = routing.placement.shards().filter(|&shard| routing.rank(shard) == Some(0));
        // An absent owner may have the whole block of which the other region has a reduced copy. A commit of the copy would hide the rest.
        first_owned.filter(|&shard| self.bindings.is_empty() || self.is_complete(&routing, shard)).collect()
    }

    /// Imports buckets of one day.
    async fn import(
        &self,
        region: &OtherRegion,
        buckets: &[(BucketStart, u64)],
        shards: &[ShardId],
    ) -> Result<(), ExchangeError> {
        let mut client = region.history_client()?;
        let mut wanted = BTreeMap::new();
        for mut parts in self.compare(region, &mut client, buckets).await? {
            parts.blocks.retain(|shard, _| shards.contains(shard));
            wanted.extend((!parts.blocks.is_empty()).then(|| (parts.bucket, Arc::new(parts))));
        }
        if wanted.is_empty() {
            return Ok(());
        }
        let request = v1::PullCommitsRequest {
            region: self.name().to_owned(),
            wanted: wanted.values().map(|parts| write_bucket(parts.bucket, &parts.blocks)).collect(),
        };
        let mut messages = within(LIST_WITHIN, client.pull_commits(request)).await?.into_inner();
        let mut unavailable: BTreeSet<BucketStart> = wanted.keys().copied().collect();
        let mut pending: Option<PendingTable> = None;
        while let Some(message) = within(TRANSFER_WITHIN, messages.message()).await? {
            let bucket = read_bucket(message.bucket_start_s)?;
            if let Some(full) = pending.take_if(|table| !table.takes(bucket)) {
                self.commit_parts(region, full).await?;
            }
            let Some(of_bucket) = wanted.get(&bucket) else { continue };
            unavailable.remove(&bucket);
            let parts = work::run(move || unpack(&message.packed)).await?;
            pending.get_or_insert_with(|| PendingTable::new(Arc::clone(of_bucket))).add(parts);
        }
        if let Some(last) = pending {
            self.commit_parts(region, last).await?;
        }
        for &bucket in &unavailable {
            region.progress().note_unavailable(bucket, Instant::now());
        }
        unavailable.first().map_or(Ok(()), |bucket| {
            let remedy = "to copy all of it as files, empty the store of this region";
            Err(ExchangeError::Refused(format!("its raw events of {} have expired: {remedy}", bucket.time())))
        })
    }

    async fn commit_parts(&self, region: &OtherRegion, table: PendingTable) -> Result<(), ExchangeError> {
        let history = &self.node.history;
        let rules = self.node.resources.rules.clone();
        let shard_count = rules.shards.get();
        let bucket = table.wanted.bucket;
        let name =
            BucketSegment { bucket, writer: self.routing().me.clone(), attempt: history.new_attempt() };
        let attempt = name.attempt;
        let write = move || {
            let parts = table_of(&table.parts, &table.wanted, (bucket, attempt), &rules);
            let (writer, coverage) = parts.map_err(|source| JobError::Block { bucket, source })?;
            Ok::<_, JobError>((writer.finish(GROUP_EVENTS)?, coverage))
        };
        let ((encoded, sites), coverage) = work::run_on_own_thread(write).await?;
        let writer = name.writer.to_string();
        let segment = encoded.to_segment(&ObjectPath::Raw(name).to_string());
        history.put(&segment.path, encoded.bytes).await?;
        let commit = v1::Commit {
            format: STORE_FORMAT,
            bucket_start_s: bucket.as_unix_seconds(),
            shard_count,
            writer,
            attempt,
            committed_at_ms: self.node.clock.now().as_unix_ms(),
            rollup: Some(segment.clone()),
            raw: Some(segment),
            coverage: write_coverage(&coverage),
            sites: listed_sites(sites),
            site_ranges: encoded.site_ranges,
        };
        while let Some(number) = self.free_number(bucket, &coverage).await? {
            if let CommitOutcome::Committed(record) = history.commit(number, commit.clone()).await? {
                region.series.events_pulled.add(record.rows());
                tracing::info!(region = %region.watcher.name(), bucket = %bucket.time(), number, rows = record.rows(), "committed events of another region");
                break;
            }
        }
        Ok(())
    }

    /// Returns the number for a commit of these blocks; `None` if a commit covers one of them.
    async fn free_number(
        &self,
        bucket: BucketStart,
        blocks: &CoverageByShard,
    ) -> Result<Option<u64>, ExchangeError> {
        let day = DayStart::of(bucket);
        let committed = self.node.history.load_day(day).await?;
        let history = committed.history().ok_or(HistoryError::NotLoaded)?;
        // A lost commit may be restored, and cover the same blocks.
        if let Some(damage) = history.damage_of(day).into_iter().next() {
            return Err(JobError::Damaged { day, damage: Box::new(damage) }.into());
        }
        for (&shard, blocks) in blocks {
            if !committed.coverage(bucket, shard).map_err(HistoryError::from)?.is_disjoint(blocks) {
                return Ok(None);
            }
        }
        Ok(Some(history.next_number(bucket)))
    }
}
