//! Loads the acknowledged blocks of a day beside what queries read of them, in pieces that fit into memory. `bucket` compares the two.

use super::bucket::{BucketCheck, StoredRows, lay_out};
use super::compare::FactsBySite;
use super::{ComparedPart, Verifier, VerifyError, VerifyReport, damaged, damaged_read, report_damage};
use crate::catalog::commit::CommitRecord;
use crate::catalog::part::{has_buckets, time_range};
use crate::catalog::replacement::DayCoverage;
use crate::catalog::{DayForm, DayHistory};
use crate::format::scan::Selection;
use crate::format::table::{CheckedFlush, StoredTable};
use crate::jobs::JobError;
use crate::jobs::files::ObjectError;
use crate::jobs::files::inputs::{InputGroup, SegmentInput, by_schema};
use crate::jobs::files::row_files::by_bucket;
use crate::reader::archive::UnreadFlushes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Number of buckets that are compared at once.
const PARALLEL: usize = 3;
/// A bucket is large if this many buckets of its size exceed the limit on rows in memory. Raw events need much more memory than rows.
const SMALL_BUCKETS_AT_ONCE: u64 = 16;

impl Verifier {
    /// Recounts the blocks of a day's commits, replaced or not.
    pub(super) async fn verify_blocks(
        &self,
        day: &DayHistory,
        coverage: Option<Arc<DayCoverage>>,
        range: &Range<BucketStart>,
    ) -> Result<VerifyReport, VerifyError> {
        let mut report = VerifyReport::default();
        let commits = day.commits().filter(|commit| range.contains(&commit.bucket())).cloned();
        let commits: Vec<Arc<CommitRecord>> = commits.collect();
        let mut checks = stream::iter(commits).map(|commit| self.commit(commit)).buffer_unordered(PARALLEL);
        while let Some(chunk_report) = checks.try_next().await? {
            report.merge(chunk_report);
        }
        if let Some(coverage) = coverage {
            self.verify_replaced(day, &coverage, range, &mut report).await?;
        }
        Ok(report)
    }

    /// Verifies an unreplaced commit.
    pub(super) async fn commit(&self, commit: Arc<CommitRecord>) -> Result<VerifyReport, VerifyError> {
        let bucket = commit.bucket();
        let Some(raw) = commit.raw() else {
            return Ok(VerifyReport { without_raw: 1, ..VerifyReport::default() });
        };
        let stored = match self.load_bucket(bucket, commit.queried()).await {
            Ok(stored) => stored,
            Err(error) => return damaged_read(ComparedPart::Bucket(bucket), error),
        };
        let coverage = commit.shards().map(|shard| (shard, commit.coverage(shard))).collect();
        let bucket = RawBucket { bucket, raw: vec![raw.clone()], coverage };
        self.compare_bucket(&UnreadFlushes::default(), bucket, stored).await
    }

    /// Loads the stored rows of one commit.
    async fn load_bucket(
        &self,
        bucket: BucketStart,
        queried: Option<&v1::Segment>,
    ) -> Result<Vec<StoredRows>, JobError> {
        let Some(segment) = queried else { return Ok(Vec::new()) };
        let footer = self.loader.segment_store.footer(segment).await?;
        let selection =
            Selection { from: bucket, to: bucket.next(), ..Selection::everything(footer.schema()) };
        let rows = self.loader.segment_store.rows(&footer, &selection).await?;
        let mut facts = FactsBySite::new();
        for row in &rows.facts {
            facts.entry(rows.sites[row.site as usize].clone()).or_default().merge(&row.facts);
        }
        Ok(vec![StoredRows { rows, facts }])
    }

    async fn load_flush(
        &self,
        archive: &UnreadFlushes<CheckedFlush>,
        raw: &v1::Segment,
    ) -> Result<CheckedFlush, ObjectError> {
        archive.take(raw, self.loader.segment_store.get(&raw.path), StoredTable::into_flushes).await
    }

    /// Verifies a table that has only one of a bucket's flushes, and takes its blocks out of the bucket's coverage.
    async fn verify_flush(
        &self,
        bucket: &mut RawBucket,
        table: &v1::Segment,
    ) -> Result<VerifyReport, JobError> {
        let stored = self.load_bucket(bucket.bucket, Some(table)).await?;
        let flush = self.load_flush(&UnreadFlushes::default(), table).await?;
        let shards = self.loader.segment_store.shards;
        let mut coverage: BTreeMap<ShardId, Coverage> = BTreeMap::new();
        for block in &flush.table.blocks {
            if let Some(shard) = shards.shard(block.shard) {
                coverage.entry(shard).or_default().insert(block.producer, block.seq);
            }
        }
        for (&shard, own) in &mut coverage {
            let others = bucket.coverage.entry(shard).or_default();
            *own = own.intersection(others);
            others.subtract(own);
        }
        let check = BucketCheck { bucket: bucket.bucket, stored, raw: vec![flush], coverage, shards };
        Ok(VerifyReport { buckets: 0, ..work::run_on_own_thread(move || check.verify()).await })
    }

    /// Verifies the tables of large buckets one by one, because five minutes of a busy cluster do not fit into memory. Each bucket keeps at
    /// least one flush. Returns the segments that remain to be verified.
    async fn verify_large_buckets(
        &self,
        form: &DayForm,
        buckets: &mut [RawBucket],
        report: &mut VerifyReport,
    ) -> Result<Vec<v1::Segment>, VerifyError> {
        let mut tables = form.five_minutes().to_vec();
        let range = buckets.first().zip(buckets.last()).map(|(first, last)| first.bucket..last.bucket.next());
        tables.retain(|table| range.as_ref().is_some_and(|range| has_buckets(table, range)));
        for bucket in buckets {
            if bucket.raw.iter().map(|raw| raw.rows).sum::<u64>() <= self.rows_at_once / SMALL_BUCKETS_AT_ONCE
            {
                continue;
            }
            let times = bucket.bucket.time()..bucket.bucket.end();
            for raw in bucket.raw.clone().into_iter().skip(1) {
                let own =
                    tables.iter().position(|table| table.path == raw.path && time_range(table) == times);
                let is_alone = bucket.raw.iter().filter(|other| other.path == raw.path).count() == 1;
                let Some(position) = own.filter(|_| is_alone) else { continue };
                // A damaged table stays, and the check of its bucket reports it.
                match self.verify_flush(bucket, &raw).await {
                    Ok(verified) => report.merge(verified),
                    Err(error) if error.is_damage() => continue,
                    Err(error) => return Err(error.into()),
                }
                tables.remove(position);
                bucket.raw.retain(|other| other.path != raw.path);
            }
        }
        Ok(tables)
    }

    /// Loads the stored rows of a group, by bucket.
    async fn load_stored(&self, group: &InputGroup) -> Result<BTreeMap<BucketStart, BucketFrames>, JobError> {
        let loaded = self.loader.load(group, &(0..self.loader.segment_store.shards.get())).await?;
        let mut by: BTreeMap<BucketStart, BucketFrames> = by_bucket(&loaded.buckets)
            .into_iter()
            .map(|(start, frames)| (start, (frames, FactsBySite::new())))
            .collect();
        for ((site, bucket, _), facts) in &loaded.facts {
            by.entry(*bucket).or_default().1.entry(site.clone()).or_default().merge(facts);
        }
        Ok(by)
    }

    /// Compares the events of a bucket with what queries read.
    async fn compare_bucket(
        &self,
        archive: &UnreadFlushes<CheckedFlush>,
        RawBucket { bucket, raw, coverage }: RawBucket,
        stored: Vec<StoredRows>,
    ) -> Result<VerifyReport, VerifyError> {
        let mut flushes = Vec::new();
        for segment in &raw {
            match self.load_flush(archive, segment).await {
                Ok(flush) => flushes.push(flush),
                Err(error) => return damaged(ComparedPart::Bucket(bucket), error),
            }
        }
        let shards = self.loader.segment_store.shards;
        let check = BucketCheck { bucket, stored, raw: flushes, coverage, shards };
        Ok(work::run_on_own_thread(move || check.verify()).await)
    }

    /// Verifies the replaced commits of a day.
    async fn verify_replaced(
        &self,
        day: &DayHistory,
        coverage: &DayCoverage,
        range: &Range<BucketStart>,
        report: &mut VerifyReport,
    ) -> Result<(), VerifyError> {
        let Some(record) = day.record() else { return Ok(()) };
        let at = ComparedPart::Day(day.start());
        let mut buckets = Vec::new();
        for bucket in record.buckets().filter(|bucket| range.contains(bucket)) {
            match (record.raw_events(bucket), &record.form) {
                (None, _) => report.without_raw += 1,
                (Some(_), DayForm::Cold { .. }) => report.without_rows += 1,
                (Some(raw), _) => buckets.push(RawBucket {
                    bucket,
                    raw: raw.to_vec(),
                    coverage: coverage.shards_of(bucket),
                }),
            }
        }
        let segments = self.verify_large_buckets(&record.form, &mut buckets, report).await?;
        let groups = match self.loader.open(&segments).await {
            Ok(inputs) => by_schema(inputs),
            Err(error) => return report_damage(at, error, report),
        };
        let rows: u64 = segments.iter().map(|segment| segment.rows).sum();
        let chunks = rows.div_ceil(self.rows_at_once.max(1)).max(1);
        let len = buckets.len().div_ceil(usize::try_from(chunks).unwrap_or(usize::MAX)).max(1);
        while !buckets.is_empty() {
            let rest = buckets.split_off(len.min(buckets.len()));
            self.compare_buckets(&groups, buckets, at, report).await?;
            buckets = rest;
        }
        Ok(())
    }

    /// Verifies some buckets of a compacted day. Their rows are in memory at once.
    async fn compare_buckets(
        &self,
        groups: &[InputGroup],
        buckets: Vec<RawBucket>,
        at: ComparedPart,
        report: &mut VerifyReport,
    ) -> Result<(), VerifyError> {
        let (Some(first), Some(last)) = (buckets.first(), buckets.last()) else { return Ok(()) };
        let from = first.bucket;
        let to = BucketStart::containing(last.bucket.end());
        let mut stored = Vec::new();
        for group in groups {
            let mut narrowed = InputGroup::new(Arc::clone(&group.schema));
            narrowed.inputs = group.inputs.iter().map(|input| within(input, from, to)).collect();
            match self.load_stored(&narrowed).await {
                Ok(by_bucket) => stored.push((Arc::clone(&group.schema), by_bucket)),
                Err(error) => return report_damage(at, error, report),
            }
        }
        let archive = &UnreadFlushes::default();
        let checks = stream::iter(buckets).map(|bucket| {
            let start = bucket.bucket;
            let parts = stored
                .iter()
                .filter_map(|(schema, by_bucket)| Some((Arc::clone(schema), by_bucket.get(&start)?.clone())));
            let parts = Vec::from_iter(parts);
            let shards = self.loader.segment_store.shards;
            let to_rows = move |(schema, (frames, facts)): (Arc<Schema>, BucketFrames)| StoredRows {
                rows: lay_out(&schema, frames.iter().map(Arc::as_ref), start, shards),
                facts,
            };
            async move {
                let parts = work::run_on_own_thread(move || parts.into_iter().map(to_rows).collect()).await;
                self.compare_bucket(archive, bucket, parts).await
            }
        });
        let mut checks = checks.buffer_unordered(PARALLEL);
        while let Some(bucket_report) = checks.try_next().await? {
            report.merge(bucket_report);
        }
        Ok(())
    }
}

/// Frames and facts of a bucket.
type BucketFrames = (Vec<Arc<tidemark_model::data::frames::frame::Frame>>, FactsBySite);

/// Raw events of a bucket, and the blocks that they must contain.
struct RawBucket {
    bucket: BucketStart,
    raw: Vec<v1::Segment>,
    coverage: BTreeMap<ShardId, Coverage>,
}

fn within(input: &SegmentInput, from: BucketStart, to: BucketStart) -> SegmentInput {
    let selection = Selection { from, to, ..Selection::everything(input.footer.schema()) };
    SegmentInput { selection, ..input.clone() }
}
