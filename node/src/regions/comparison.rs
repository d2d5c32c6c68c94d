//! Compares the commits of another region with those of this one.

use super::progress::Comparison;
use super::wire::{digest, malformed, read_bucket, read_coverage, within, write_bucket};
use super::{Exchange, ExchangeError, OtherRegion, POLL_EVERY, RegionClient, TRANSFER_WITHIN};
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::committed::history::HistoryError;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_history::day::DayStart;
use tidemark_history::regions::parts::{CoverageByShard, WantedParts};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::time::{Instant, timeout};
use tonic::Status;

/// Distance within which all buckets are searched for a post with other times. Beyond it, the nearest bucket of the post decides.
const NEARBY: Duration = Duration::from_secs(3600);

/// Returns the number of a bucket's newest commit.
pub(super) fn newest_commit(committed: &CommitSnapshot, bucket: BucketStart) -> u64 {
    committed.history().map_or(0, |history| history.next_number(bucket) - 1)
}

/// Returns the blocks that commits cover in a bucket.
pub(super) fn committed_blocks(
    committed: &CommitSnapshot,
    bucket: BucketStart,
    shards: ShardCount,
) -> Result<CoverageByShard, HistoryError> {
    let mut blocks = CoverageByShard::new();
    for shard in shards.shards() {
        let covered = committed.coverage(bucket, shard)?;
        blocks.extend((!covered.is_empty()).then_some((shard, covered)));
    }
    Ok(blocks)
}

fn without(blocks: &CoverageByShard, others: &CoverageByShard) -> CoverageByShard {
    let rest = blocks.iter().map(|(&shard, blocks)| {
        (shard, others.get(&shard).map_or_else(|| blocks.clone(), |others| blocks.without(others)))
    });
    rest.filter(|(_, blocks)| !blocks.is_empty()).collect()
}

/// Committed blocks of a bucket in the other region.
struct TheirBucket {
    bucket: BucketStart,
    newest: u64,
    /// Empty if they are the same as here.
    blocks: CoverageByShard,
}

impl Exchange {
    /// Compares the buckets that are due, forever.
    pub(super) async fn compare_commits(&self, region: &OtherRegion) {
        loop {
            self.note_own_days(region);
            let due = self.committed().map(|committed| {
                region.progress().to_compare(|bucket| newest_commit(&committed, bucket), Instant::now())
            });
            let due = due.unwrap_or_default();
            if due.is_empty() {
                _ = timeout(POLL_EVERY, region.listed.notified()).await;
                continue;
            }
            let comparing =
                async { self.compare(region, &mut region.history_client()?, &due).await.map(drop) };
            region.note_history_step(comparing.await).await;
            region.compared.notify_one();
        }
    }

    /// Compares the first of these buckets of one day, as many as fit into a reply. Returns the blocks that this node wants of them.
    pub(super) async fn compare(
        &self,
        region: &OtherRegion,
        client: &mut RegionClient,
        buckets: &[(BucketStart, u64)],
    ) -> Result<Vec<WantedParts>, ExchangeError> {
        let Some(&(first, _)) = buckets.first() else { return Ok(Vec::new()) };
        let shards = self.node.resources.rules.shards;
        let timeline = region.progress().timeline().to_owned();
        let committed = self.node.history.load_day(DayStart::of(first)).await?;
        let buckets = buckets.to_vec();
        let digests = work::run(move || {
            let digest_of = |(bucket, newest): (BucketStart, u64)| {
                let digest = digest(&write_bucket(bucket, &committed_blocks(&committed, bucket, shards)?));
                Ok(v1::BucketDigest { bucket_start_s: bucket.as_unix_seconds(), newest, digest })
            };
            buckets.into_iter().map(digest_of).collect::<Result<Vec<_>, HistoryError>>()
        });
        let mut all_wanted = Vec::new();
        for TheirBucket { bucket, newest, blocks } in
            self.their_buckets(client, &timeline, digests.await?).await?
        {
            // The journal comes first: a block that leaves it meanwhile is in the commits.
            let journaled = self.journaled(bucket, blocks.keys().copied());
            let committed = self.node.history.load_day(DayStart::of(bucket)).await?;
            let ours = newest_commit(&committed, bucket);
            let uncommitted = work::run(move || {
                committed_blocks(&committed, bucket, shards).map(|own| without(&blocks, &own))
            })
            .await?;
            let resealed =
                self.resealed(client, &timeline, bucket, &without(&uncommitted, &journaled)).await?;
            let uncommitted = without(&uncommitted, &resealed);
            let wanted = without(&uncommitted, &journaled);
            let compared = Comparison {
                theirs: newest,
                ours,
                uncommitted: uncommitted.into_keys().collect(),
                wanted: wanted.keys().copied().collect(),
                lacking: self.lacking(&wanted).await?,
            };
            let mut progress = region.progress();
            if progress.timeline() == timeline {
                progress.note_comparison(bucket, compared, Instant::now());
            }
            all_wanted.push(WantedParts { bucket, blocks: wanted });
        }
        Ok(all_wanted)
    }

    /// Returns the coverage of the first of these buckets in the other region, at least of one.
    async fn their_buckets(
        &self,
        client: &mut RegionClient,
        timeline: &str,
        buckets: Vec<v1::BucketDigest>,
    ) -> Result<Vec<TheirBucket>, Status> {
        let request = v1::CompareCommitsRequest {
            region: self.name().to_owned(),
            timeline: timeline.to_owned(),
            buckets: buckets.clone(),
        };
        let reply = within(TRANSFER_WITHIN, client.compare_commits(request)).await?.into_inner();
        let decode = |(compared, asked): (v1::ComparedBucket, v1::BucketDigest)| {
            let coverage =
                compared.coverage.filter(|coverage| coverage.bucket_start_s == asked.bucket_start_s);
            let coverage = coverage
                .filter(|_| compared.newest >= asked.newest)
                .ok_or_else(|| malformed("a comparison"))?;
            let blocks = read_coverage(&coverage.shards, self.node.resources.rules.shards)?;
            Ok(TheirBucket { bucket: read_bucket(coverage.bucket_start_s)?, newest: compared.newest, blocks })
        };
        if reply.buckets.is_empty() {
            return Err(malformed("a comparison"));
        }
        reply.buckets.into_iter().zip(buckets).map(decode).collect()
    }

    /// Returns the uncommitted blocks of a bucket in the journal, for those of these shards that this node owns.
    fn journaled(&self, bucket: BucketStart, shards: impl Iterator<Item = ShardId>) -> CoverageByShard {
        let routing = self.routing();
        let owned = shards.filter(|&shard| routing.rank(shard).is_some());
        owned
            .map(|shard| {
                (
                    shard,
                    self.node
                        .resources
                        .journal
                        .blocks_of(shard, bucket)
                        .iter()
                        .map(|entry| entry.id)
                        .collect(),
                )
            })
            .collect()
    }

    /// Returns the shards whose answers lack events of these blocks. A block that an own shard knows has no events in this region.
    async fn lacking(&self, wanted: &CoverageByShard) -> Result<BTreeSet<ShardId>, ExchangeError> {
        let routing = self.routing();
        let (owned, others): (CoverageByShard, CoverageByShard) =
            wanted.clone().into_iter().partition(|(shard, _)| routing.rank(*shard).is_some());
        Ok(self.unknown(owned).await?.into_keys().chain(others.into_keys()).collect())
    }

    /// Returns the missing blocks that count here in another bucket, in which the other region lacks them. Both regions have accepted such a
    /// post under its key, number or id, each with its own time. It must not count in both buckets.
    async fn resealed(
        &self,
        client: &mut RegionClient,
        timeline: &str,
        bucket: BucketStart,
        missing: &CoverageByShard,
    ) -> Result<CoverageByShard, ExchangeError> {
        let candidates = self.counted_elsewhere(missing);
        let mut resealed = CoverageByShard::new();
        if candidates.is_empty() {
            return Ok(resealed);
        }
        let mut not_found = candidates.clone();
        for (distance, other) in self.own_buckets_around(bucket) {
            let sought = if distance <= NEARBY { &candidates } else { &not_found };
            if sought.is_empty() {
                break;
            }
            let mut ours = self.journaled(other, sought.keys().copied());
            let committed = self.node.history.load_day(DayStart::of(other)).await?;
            for (&shard, blocks) in sought {
                let own = ours.entry(shard).or_default();
                own.merge(&committed.coverage(other, shard).map_err(HistoryError::from)?);
                *own = blocks.intersection(own);
            }
            if ours.values().all(Coverage::is_empty) {
                continue;
            }
            not_found = without(&not_found, &ours);
            let asked = v1::BucketDigest { bucket_start_s: other.as_unix_seconds(), newest: 0, digest: 0 };
            for theirs in self.their_buckets(client, timeline, vec![asked]).await? {
                for (shard, blocks) in without(&ours, &theirs.blocks) {
                    resealed.entry(shard).or_default().merge(&blocks);
                }
            }
        }
        Ok(resealed)
    }

    /// Returns those of these blocks that nodes have made of rows, and that the journal or a recent commit has in any bucket.
    fn counted_elsewhere(&self, missing: &CoverageByShard) -> CoverageByShard {
        let resources = &self.node.resources;
        let mut counted = CoverageByShard::new();
        for (&shard, blocks) in missing {
            let (derived, _) = blocks.partition(ProducerId::has_blocks_of_rows);
            if derived.is_empty() {
                continue;
            }
            let journaled: Coverage = resources.journal.blocks(shard).iter().map(|entry| entry.id).collect();
            let known =
                derived.without(&resources.committed_blocks.missing(shard, &derived.without(&journaled)));
            counted.extend((!known.is_empty()).then_some((shard, known)));
        }
        counted
    }

    /// Returns the other buckets with blocks in which a repetition may be, each with its distance, the nearest first.
    fn own_buckets_around(&self, bucket: BucketStart) -> BTreeSet<(Duration, BucketStart)> {
        let window = self.node.acceptance.rules().times_since(self.node.clock.now()).dedup_window();
        let is_in_window = |day: DayStart| {
            day.end() > bucket.time().minus(window) && day.time() <= bucket.time().plus(window)
        };
        let mut buckets: Vec<BucketStart> =
            self.node.resources.journal.buckets().iter().map(|(other, ..)| *other).collect();
        let committed = self.node.history.committed();
        for day in committed.history().into_iter().flat_map(|history| history.all_days()) {
            if is_in_window(day.start()) {
                buckets.extend(day.start().buckets().filter(|&other| day.next_number(other) > 1));
            }
        }
        buckets.retain(|&other| other != bucket && is_in_window(DayStart::of(other)));
        let distance = |other: BucketStart| other.as_unix_seconds().abs_diff(bucket.as_unix_seconds());
        buckets.into_iter().map(|other| (Duration::from_secs(distance(other).into()), other)).collect()
    }
}
