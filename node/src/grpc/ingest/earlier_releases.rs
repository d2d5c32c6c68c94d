//! Batches that an earlier release received, and that are sent again after the upgrade.
//!
//! Owns: the releases that may have counted batches, and finding the blocks that the cluster has of them.
//! Does not own: the rules of these releases (`tidemark_model::data::split`).
//!
//! Earlier releases gave some URLs another name, and so their events another shard. If the cluster has blocks of such a batch, this version
//! splits the batch in the same way.

use super::Inner;
use crate::completeness::Completeness;
use crate::refusal::refusal;
use futures::StreamExt as _;
use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::known_store::{KnownStoreError, read_known_store};
use tidemark_model::cluster::member::Member;
use tidemark_model::data::block::{BlockId, ProducerId};
use tidemark_model::data::canonical::EarlierRelease;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::split::{KnownBlockSizes, SplitBatch, SplitRules, choose_split, split_as};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tonic::Status;

/// File with a line for each earlier release: its name, and the end of the upgrade in milliseconds since the Unix epoch.
const FILE: &str = "earlier-releases";
/// Longest time for which other nodes may still run an earlier release.
const UPGRADE_WITHIN: Duration = Duration::from_secs(6 * 3600);

/// Earlier releases that may have counted batches, the latest first. Each has the latest seal time of such a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EarlierReleases(Vec<(EarlierRelease, EventTime)>);

impl EarlierReleases {
    /// Returns the releases that used a data folder. `is_used`: the folder has a journal from before.
    ///
    /// # Errors
    /// If the record of the store cannot be read.
    pub(crate) fn of(data: &Path, is_used: bool, now: EventTime) -> Result<Self, KnownStoreError> {
        let file = data.join(FILE);
        if let Ok(text) = fs::read_to_string(&file) {
            return Ok(Self::parse(&text));
        }
        // Neither release had a record of completeness, and the first one had none of its store either.
        if !is_used || Completeness::is_recorded(data) {
            return Ok(Self::default());
        }
        let is_first = read_known_store(data)?.is_none();
        let release = if is_first { EarlierRelease::First } else { EarlierRelease::Second };
        let releases = Self(vec![(release, now.plus(UPGRADE_WITHIN))]);
        if let Err(error) = fs::write(&file, releases.to_text()) {
            tracing::warn!(file = %file.display(), %error, "cannot record the upgrade");
        }
        Ok(releases)
    }

    fn parse(text: &str) -> Self {
        let releases = EarlierRelease::ALL.into_iter().filter_map(|release| {
            let until =
                text.lines().find_map(|line| line.strip_prefix(name_of(release))?.trim().parse().ok())?;
            Some((release, EventTime::from_unix_ms(until)))
        });
        Self(releases.collect())
    }

    fn to_text(&self) -> String {
        let line =
            |(release, until): &(_, EventTime)| format!("{} {}\n", name_of(*release), until.as_unix_ms());
        self.0.iter().map(line).collect()
    }
}

const fn name_of(release: EarlierRelease) -> &'static str {
    match release {
        EarlierRelease::First => "first",
        EarlierRelease::Second => "second",
    }
}

impl Inner {
    /// Returns the blocks that an earlier release made of a batch if the cluster has some of them, and otherwise `current`.
    ///
    /// # Errors
    /// If an owner does not answer. Nothing was counted.
    pub(super) async fn split_as_before(
        &self,
        batch: &EncodedBatch,
        rules: &SplitRules<'_>,
        sealed_at: EventTime,
        current: SplitBatch,
    ) -> Result<SplitBatch, v1::Refusal> {
        if self.earlier_releases.0.is_empty() {
            return Ok(current);
        }
        // Posts with keys and events with ids are repeated with new seal times, for as long as nodes accept their events.
        let has_derived_id = |block: &v1::Block| {
            ProducerId::from_wire(&block.producer).is_some_and(ProducerId::has_derived_ids)
        };
        let is_late = current.blocks.iter().any(has_derived_id);
        let late = if is_late { rules.times.accept_late } else { Duration::ZERO };
        let blocks_of_current = current.block_sizes(rules.shards);
        let mut earlier = Vec::new();
        let mut ids: HashSet<BlockId> = blocks_of_current.keys().copied().collect();
        for (release, _) in self.earlier_releases.0.iter().filter(|(_, until)| sealed_at <= until.plus(late))
        {
            let Ok(split) = split_as(*release, batch, rules, self.clock.now()) else { continue };
            let blocks = split.block_sizes(rules.shards);
            if blocks != blocks_of_current {
                ids.extend(blocks.keys());
                earlier.push(split);
            }
        }
        if earlier.is_empty() {
            return Ok(current);
        }
        let ids: Vec<BlockId> = ids.into_iter().collect();
        let known_sizes = tokio::time::timeout(self.router.timeout, self.find_known(&ids, sealed_at)).await;
        let known_sizes = known_sizes.unwrap_or_else(|_| Err(Status::deadline_exceeded("no reply in time")));
        let known_sizes = known_sizes.map_err(|status| {
            let message =
                format!("cannot ask the owners for earlier blocks of the batch: {}", status.message());
            refusal(RefusalReason::OwnerUnavailable, message)
        })?;
        Ok(choose_split(current, earlier, &known_sizes, rules.shards))
    }

    /// Returns those of these blocks that owners have in their journals, or that commits cover.
    async fn find_known(&self, ids: &[BlockId], sealed_at: EventTime) -> Result<KnownBlockSizes, Status> {
        let mut wanted: BTreeMap<ShardId, Coverage> = BTreeMap::new();
        for id in ids {
            wanted.entry(id.shard).or_default().insert(id.producer, id.seq);
        }
        let routing = Arc::clone(&self.router.routing.borrow());
        let writers = wanted.keys().flat_map(|&shard| routing.placement.writers(shard));
        let owners: BTreeMap<&str, &Member> = writers.map(|writer| (writer.id.as_str(), writer)).collect();
        let request = v1::PullRequest {
            shard_count: self.rules.shards.get(),
            wanted: wanted.iter().map(|(&shard, blocks)| blocks.to_shard_wire(shard)).collect(),
        };
        let mut known_sizes = KnownBlockSizes::new();
        for owner in owners.into_values() {
            let mut batches = if owner.id == self.id {
                self.anti_entropy.blocks(request.clone())?.boxed()
            } else {
                let client = self.peers.client(owner);
                let mut client = client.map_err(|error| Status::unavailable(error.to_string()))?;
                client.pull_blocks(request.clone()).await?.into_inner().boxed()
            };
            while let Some(batch) = batches.next().await {
                let blocks = batch?.blocks;
                let sizes =
                    blocks.iter().map(|block| (BlockId::of(block, self.rules.shards), block.event_count));
                known_sizes.extend(sizes.filter_map(|(id, size)| Some((id.ok()?, Some(size)))));
            }
        }
        // After the journals: a block leaves them when a commit covers it. Most events have the time of their batch.
        self.history.refresh_buckets(&[BucketStart::containing(sealed_at)]).await;
        let committed = Arc::clone(&self.resources.committed.borrow());
        for shard in wanted.into_keys() {
            let covered = committed.all_blocks(shard);
            for id in ids.iter().filter(|id| id.shard == shard && covered.contains(id.producer, id.seq)) {
                known_sizes.entry(*id).or_insert(None);
            }
        }
        Ok(known_sizes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_history::store::StoreIdentity;

    #[test]
    fn a_folder_tells_which_release_used_it() {
        let now = EventTime::from_unix_ms(1_766_000_000_000);
        let until = now.plus(UPGRADE_WITHIN);
        let folder = tempfile::tempdir().unwrap();
        let releases = |is_used| EarlierReleases::of(folder.path(), is_used, now).unwrap();
        assert_eq!(releases(false), EarlierReleases::default(), "a new folder");
        assert_eq!(releases(true), EarlierReleases(vec![(EarlierRelease::First, until)]));

        let file = folder.path().join(FILE);
        fs::remove_file(&file).unwrap();
        fs::write(folder.path().join("store"), format!("{} store\n", StoreIdentity::new(1))).unwrap();
        let second = EarlierReleases(vec![(EarlierRelease::Second, until)]);
        assert_eq!(releases(true), second);
        fs::write(folder.path().join("complete-until"), "with\n").unwrap();
        assert_eq!(releases(true), second, "after a restart of this version");
        fs::remove_file(&file).unwrap();
        assert_eq!(releases(true), EarlierReleases::default());
    }
}
