//! Verify: compares what queries read with the events that were acknowledged.
//!
//! Verify compares:
//! * for each unreplaced commit, and for each bucket of a compacted day: the blocks with the coverage, and the rows, facts
//!   and visitors with a recount of the raw events. The recount shares only the measures with live counting and with the reader of queries;
//!   a second algorithm counts the visitors again;
//! * for each flush in a table: its events with the checksum of the acknowledged ones;
//! * the coverage of the commits of a bucket, in which no block may occur twice;
//! * for each cold table: its events with its receipts and totals;
//! * for each compacted day: its cold tables with its tables;
//! * for a frozen day, and one whose files only the converter reads: the checksums of these files.
//!
//! Blocks and their checksums have events of all sites. So for one site, the events of the tables are compared with their receipts instead.
//!
//! Verify does not compare the number of duplicate events, which blocks do not contain.

mod blocks;
mod bucket;
mod cold;
mod compare;
mod parts;
mod recount;
mod report;
mod second_count;

pub(crate) use parts::compare_parts;
pub use report::{ComparedPart, Difference, DifferenceKind, LISTED, VerifyReport};

use super::files::ObjectError;
use super::files::inputs::InputLoader;
use super::files::row_files::first_bucket;
use super::files::segment_store::SegmentStore;
use super::{JobError, JobSettings};
use crate::catalog::commit::CommitRecord;
use crate::catalog::replacement::DayCoverage;
use crate::catalog::{
    Catalog, CatalogError, CoverageError, DamageScope, DayForm, DayHistory, History, HistoryFault,
    LAST_UNNUMBERED_FORMAT, RefreshScope,
};
use crate::store::Store;
use futures::future::BoxFuture;
use parts::compare_commits;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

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
    /// All sites if not set.
    site: Option<String>,
}

impl Verifier {
    /// Creates a verifier for `store` and its catalog. It writes nothing.
    pub fn new(store: Store, catalog: Arc<Catalog>, settings: &JobSettings) -> Self {
        let segment_store = SegmentStore::new(store, settings.shards, settings.seed);
        let parallel = settings.parallel.max(1);
        let loader = InputLoader { segment_store, parallel };
        Self { catalog, loader, rows_at_once: settings.rows_at_once, site: None }
    }

    /// Leaves out all other sites.
    #[must_use]
    pub fn for_site(self, site: Option<String>) -> Self {
        Self { site, ..self }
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
            let site = self.site.as_deref();
            let mut cold: BTreeMap<&str, (&v1::Segment, ComparedPart)> = BTreeMap::new();
            for day in history
                .all_days()
                .filter(|day| day.start().time() < to.time() && day.start().end() > from.time())
            {
                let buckets = from.max(first_bucket(day.start()))..to;
                let day_report = self.verify_day(&history, day, &buckets).await?;
                report.merge(day_report);
                for segment in day.form().parts_for(site) {
                    cold.entry(&segment.path).or_insert((segment, ComparedPart::Day(day.start())));
                }
            }
            for (segment, at) in cold.into_values() {
                let verified =
                    cold::verify_table(&self.loader.segment_store, segment, site, &(from..to)).await;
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
        let at = ComparedPart::Day(day.start());
        let store = &self.loader.segment_store;
        if day.has_old_files() || matches!(day.form(), DayForm::Rows { .. }) {
            report.checksummed_days += 1;
            if let Err(error) = store.check_all(day.segments().cloned().collect()).await {
                report_damage(at, error.into(), &mut report)?;
            }
            return Ok(report);
        }
        let site = self.site.as_deref();
        report.merge(match site {
            Some(site) => {
                compare_commits(store, day, site, range.clone()).await.or_else(|error| damaged(at, error))?
            }
            None => self.verify_blocks(day, coverage, range).await?,
        });
        // Below this format, cold tables have fewer values than their tables. The converter makes them again.
        if let Some(record) = day.record().filter(|record| record.format >= LAST_UNNUMBERED_FORMAT)
            && let DayForm::Compacted { .. } = record.form
        {
            report.merge(compare_parts(store, record, site).await.or_else(|error| damaged(at, error))?);
        }
        Ok(report)
    }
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
        JobError::Object(_) | JobError::Block { .. } => {}
        _ => return Err(error.into()),
    }
    report.add(Difference::of(at, DifferenceKind::Object, error, "what was committed"));
    Ok(())
}
