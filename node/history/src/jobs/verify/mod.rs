//! Verify: compares what queries read with the events that were acknowledged.
//!
//! Owns: choosing the parts of history to compare, and reading both sides.
//! Does not own: comparing (`bucket`, `days`, `compare`), the report (`report`), repairs (`compact`, `rebuild`).
//!
//! Verify compares:
//! * for each unreplaced commit, and for each bucket of a compacted day: the blocks with the coverage, and the rows, facts
//!   and visitors with a recount of the blocks. The recount uses the same code as live counting; a second algorithm counts
//!   the visitors again;
//! * for each flush in a table: its events with the checksum of the acknowledged ones;
//! * the coverage of the commits of a bucket, in which no block may occur twice;
//! * for each cold table: its events with its receipts and totals;
//! * for each compacted day: its cold tables or rows with its tables or five-minute rows, or with a recount of its blocks if five-minute rows are no
//!   longer kept.
//!
//! Verify does not compare the number of duplicate events, which blocks do not contain. If rows are older than a `forget` in their bucket, it
//! compares only the blocks and the checksum.

mod bucket;
mod cold;
mod compare;
mod days;
mod report;
mod second_count;

pub use report::{ComparedPart, Difference, DifferenceKind, LISTED, VerifyReport};

use super::files::ObjectError;
use super::files::inputs::{InputGroup, InputLoader, RowPick, SegmentInput, by_schema};
use super::files::row_files::{by_bucket, first_bucket};
use super::files::segment_store::SegmentStore;
use super::{JobError, JobSettings};
use crate::catalog::commit::CommitRecord;
use crate::catalog::replacement::DayCoverage;
use crate::catalog::{
    Catalog, CatalogError, CoverageError, DamageScope, DayForm, DayHistory, History, HistoryFault,
    RefreshScope,
};
use crate::format::scan::Selection;
use crate::format::table::is_table;
use crate::reader::archive::ArchiveReader;
use crate::store::Store;
use bucket::{BucketCheck, StoredRows};
use compare::FactsBySite;
use days::compare_days;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Number of buckets that are compared at once.
const PARALLEL: usize = 3;

/// Reason for a missing report. Damage to history is a part of the report instead.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// Try again later.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// Try again later.
    #[error(transparent)]
    Coverage(#[from] CoverageError),
    /// Try again later.
    #[error(transparent)]
    Read(#[from] JobError),
}

/// Compares stored rows with raw events.
#[derive(Debug)]
pub struct Verifier {
    catalog: Arc<Catalog>,
    loader: InputLoader,
    rows_at_once: u64,
}

impl Verifier {
    /// Creates a verifier for `store` and its catalog. It writes nothing.
    pub fn new(store: Store, catalog: Arc<Catalog>, settings: &JobSettings) -> Self {
        let segment_store = SegmentStore::new(store, settings.shards, settings.seed);
        let parallel = settings.parallel.max(1);
        let loader = InputLoader { segment_store, parallel };
        Self { catalog, loader, rows_at_once: settings.rows_at_once }
    }

    /// Verifies the buckets from `from` up to but not including `to`, and their days.
    ///
    /// # Errors
    /// If the store cannot be read. Damaged and missing objects are differences.
    pub fn verify(
        &self,
        from: BucketStart,
        to: BucketStart,
    ) -> BoxFuture<'_, Result<VerifyReport, VerifyError>> {
        Box::pin(async move {
            self.catalog.refresh(RefreshScope::All).await?;
            let history = self.catalog.current();
            let mut report = VerifyReport::default();
            let mut cold: BTreeMap<&str, (&v1::Segment, ComparedPart)> = BTreeMap::new();
            for day in history
                .all_days()
                .filter(|day| day.start().time() < to.time() && day.start().end() > from.time())
            {
                let buckets = from.max(first_bucket(day.start()))..to;
                let day_report = self.verify_day(&history, day, &buckets).await?;
                report.merge(day_report);
                for segment in day.form().cold_tables() {
                    cold.entry(&segment.path).or_insert((segment, ComparedPart::Day(day.start())));
                }
            }
            for (segment, at) in cold.into_values() {
                let verified = cold::verify_table(&self.loader.segment_store, segment, &(from..to)).await;
                report.merge(verified.or_else(|error| damaged(at, error))?);
            }
            Ok(report)
        })
    }

    /// Verifies one commit, if its raw events are kept. The caller must check whether the commit was replaced meanwhile,
    /// because its objects may then be deleted.
    ///
    /// # Errors
    /// As [`verify`](Self::verify).
    pub fn verify_commit(
        &self,
        commit: Arc<CommitRecord>,
    ) -> BoxFuture<'_, Result<VerifyReport, VerifyError>> {
        Box::pin(self.commit(commit))
    }

    async fn verify_day(
        &self,
        history: &History,
        day: &DayHistory,
        range: &Range<BucketStart>,
    ) -> Result<VerifyReport, VerifyError> {
        let mut report = VerifyReport::default();
        damage(history, day, range, &mut report);
        let coverage = match self.catalog.day_coverage(day.start()).await {
            Ok(coverage) => coverage,
            Err(error @ (CoverageError::Record(_) | CoverageError::Store(_))) if is_gone(&error) => {
                report.add(Difference::of(
                    ComparedPart::Day(day.start()),
                    DifferenceKind::Object,
                    "coverage",
                    error,
                ));
                None
            }
            Err(error) => return Err(error.into()),
        };
        overlaps(day, coverage.as_deref(), range, &mut report);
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
    async fn commit(&self, commit: Arc<CommitRecord>) -> Result<VerifyReport, VerifyError> {
        let bucket = commit.bucket();
        let Some(raw) = commit.raw() else {
            return Ok(VerifyReport { without_raw: 1, ..VerifyReport::default() });
        };
        let mut group = Vec::new();
        if let Some(input) = commit.queried() {
            match self.loader.segment_store.footer(input).await {
                Ok(footer) => group.push(SegmentInput::whole(footer, input)),
                Err(error) => return damaged(ComparedPart::Bucket(bucket), error),
            }
        }
        let mut stored = Vec::new();
        for input in group {
            let group = InputGroup {
                inputs: vec![input.clone()],
                ..InputGroup::new(Arc::clone(input.footer.schema()))
            };
            match self.load_stored(&group).await {
                Ok(mut by_bucket) => {
                    stored.push((Arc::clone(&group.schema), by_bucket.remove(&bucket).unwrap_or_default()))
                }
                Err(error) => return damaged_read(ComparedPart::Bucket(bucket), error),
            }
        }
        let coverage = commit.shards().map(|shard| (shard, commit.coverage(shard))).collect();
        let bucket = RawBucket { bucket, raw: vec![raw.clone()], coverage };
        self.compare_bucket(&ArchiveReader::default(), bucket, stored, commit.queried().is_some_and(is_table))
            .await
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

    /// Compares the events of a bucket with what queries read: tables, or else rows.
    async fn compare_bucket(
        &self,
        archive: &ArchiveReader,
        RawBucket { bucket, raw, coverage }: RawBucket,
        stored: Vec<(Arc<Schema>, BucketFrames)>,
        reads_tables: bool,
    ) -> Result<VerifyReport, VerifyError> {
        let mut blocks = Vec::new();
        for segment in &raw {
            match self.loader.segment_store.flushed(archive, segment).await {
                Ok(more) => blocks.extend(more),
                Err(error) => return damaged(ComparedPart::Bucket(bucket), error),
            }
        }
        let stored = stored
            .into_iter()
            .map(|(schema, (frames, facts))| StoredRows { schema, frames, facts })
            .collect();
        let rules = self.loader.rules(&Arc::new(Schema::default()));
        let check = BucketCheck { bucket, stored, blocks, coverage, rules };
        // Rows that were made before `forget` still have the visitor.
        let is_whole = reads_tables || raw.iter().all(|segment| segment.removed_events == 0);
        let verify = move || if is_whole { check.verify() } else { check.verify_blocks() };
        Ok(work::run_on_own_thread(verify).await)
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
        let groups = match self.loader.open(record.form.five_minutes()).await {
            Ok(inputs) => by_schema(inputs),
            Err(error) => return report_damage(at, error, report),
        };
        let mut buckets = Vec::new();
        for bucket in record.buckets().filter(|bucket| range.contains(bucket)) {
            match (record.raw_events(bucket), &record.form) {
                (None, _) => report.without_raw += 1,
                (Some(_), DayForm::Cold { .. } | DayForm::DayRows { .. }) => report.without_rows += 1,
                (Some(raw), _) => buckets.push(RawBucket {
                    bucket,
                    raw: raw.to_vec(),
                    coverage: coverage.shards_of(bucket),
                }),
            }
        }
        let rows: u64 = record.form.five_minutes().iter().map(|segment| segment.rows).sum();
        let chunks = rows.div_ceil(self.rows_at_once.max(1)).max(1);
        let len = buckets.len().div_ceil(usize::try_from(chunks).unwrap_or(usize::MAX)).max(1);
        while !buckets.is_empty() {
            let rest = buckets.split_off(len.min(buckets.len()));
            self.compare_buckets(&groups, buckets, at, report).await?;
            buckets = rest;
        }
        let compared = compare_days(&self.loader, self.rows_at_once, day, groups, coverage, report).await;
        compared.or_else(|error| report_damage(at, error, report))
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
        let archive = &ArchiveReader::default();
        let reads_tables =
            groups.iter().flat_map(|group| &group.inputs).all(|input| is_table(&input.segment));
        let checks = stream::iter(buckets).map(|bucket| {
            let parts = stored.iter().filter_map(|(schema, by_bucket)| {
                Some((Arc::clone(schema), by_bucket.get(&bucket.bucket)?.clone()))
            });
            let parts = parts.collect();
            async move { self.compare_bucket(archive, bucket, parts, reads_tables).await }
        });
        let mut checks = checks.buffer_unordered(PARALLEL);
        while let Some(bucket_report) = checks.try_next().await? {
            report.merge(bucket_report);
        }
        Ok(())
    }
}

/// Frames and facts of a bucket.
type BucketFrames = (Vec<Arc<tidemark_model::data::frame::Frame>>, FactsBySite);

/// Raw events of a bucket, and the blocks that they must contain.
struct RawBucket {
    bucket: BucketStart,
    raw: Vec<v1::Segment>,
    coverage: BTreeMap<ShardId, Coverage>,
}

fn within(input: &SegmentInput, from: BucketStart, to: BucketStart) -> SegmentInput {
    let selection = Selection { from, to, ..Selection::everything(input.footer.schema()) };
    SegmentInput { picks: vec![RowPick { selection, duplicates_only: false }], ..input.clone() }
}

/// Reports the damage that reading the records revealed.
fn damage(history: &History, day: &DayHistory, range: &Range<BucketStart>, report: &mut VerifyReport) {
    for damage in history.damage_of(day.start()) {
        let at = match damage.scope {
            DamageScope::Bucket(bucket) if range.contains(&bucket) => ComparedPart::Bucket(bucket),
            DamageScope::Bucket(_) => continue,
            DamageScope::Day(_) | DamageScope::Everything => ComparedPart::Day(day.start()),
        };
        // `overlaps` finds overlaps, including those with replaced commits.
        if !matches!(damage.fault, HistoryFault::Overlaps { .. }) {
            report.add(Difference::of(at, DifferenceKind::Object, damage, "what commits need"));
        }
    }
}

/// Finds blocks that two commits of a bucket cover, replaced or not.
fn overlaps(
    day: &DayHistory,
    coverage: Option<&DayCoverage>,
    range: &Range<BucketStart>,
    report: &mut VerifyReport,
) {
    for bucket in day.open_buckets().filter(|bucket| range.contains(bucket)) {
        let at = ComparedPart::Bucket(bucket);
        let mut before: BTreeMap<ShardId, Coverage> = BTreeMap::new();
        if let Some(coverage) = coverage {
            before = coverage.shards_of(bucket);
        }
        for commit in day.bucket(bucket).commits {
            for shard in commit.shards() {
                let mine = commit.coverage(shard);
                let others = before.entry(shard).or_default();
                if !others.is_disjoint(&mine) {
                    let twice =
                        format!("blocks of shard {shard} in {} and in a commit before it", commit.path());
                    report.add(Difference::of(at, DifferenceKind::Blocks, twice, "each block once"));
                }
                others.merge(&mine);
            }
        }
    }
}

fn is_gone(error: &CoverageError) -> bool {
    match error {
        CoverageError::Record(_) => true,
        CoverageError::Store(crate::store::retry::RetryError::Failed(error)) => error.is_not_found(),
        CoverageError::Store(_) | CoverageError::Catalog(_) => false,
    }
}

/// Reports a damaged object as a difference. Returns an error if the object is unavailable.
fn damaged(at: ComparedPart, error: ObjectError) -> Result<VerifyReport, VerifyError> {
    damaged_read(at, error.into())
}

fn damaged_read(at: ComparedPart, error: JobError) -> Result<VerifyReport, VerifyError> {
    let mut report = VerifyReport::default();
    report_damage(at, error, &mut report).map(|()| report)
}

fn report_damage(at: ComparedPart, error: JobError, report: &mut VerifyReport) -> Result<(), VerifyError> {
    match &error {
        JobError::Object(object) if !object.is_damage() => return Err(error.into()),
        JobError::Object(_) | JobError::Block { .. } | JobError::RawIncomplete { .. } => {}
        _ => return Err(error.into()),
    }
    report.add(Difference::of(at, DifferenceKind::Object, error, "what was committed"));
    Ok(())
}
