//! Numbers of distinct values in stored data of which a query reads only a part.
//!
//! Owns: the further reads for these numbers.
//! Does not own: their use, which is to detect that a bucket may exceed the limit on values (`tidemark-coordinator`).
//!
//! The limit applies to all events of a site and bucket, whatever a query selects. The numbers are those of all shards, so that no URL
//! must be read. They are upper bounds: a census decides.
//!
//! A cold table has the limit on values applied. Late events beside it can exceed the limit again, so the node reports the number of values in
//! their buckets. If the coordinator then agrees on a cutoff, these buckets are read one by one, and the cutoff applies to them.

use super::QueryExecutor;
use super::job::Job;
use crate::query::query_context::QueryContext;
use crate::query::segment_selection::SelectedSegment;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::{ColdRequest, ColdRows};
use tidemark_history::reader::{ReadError, ScanRequest, ShardFilter};
use tidemark_model::data::allowance::Stopped;
use tidemark_model::data::frame::Frame;
use tidemark_model::data::schema::is_ad_hoc;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::scan::{DimensionOfBucket, DistinctCounts};
use tidemark_proto::v1;

impl QueryExecutor {
    /// Moves the buckets that have a cutoff into a request of their own.
    pub(super) fn split_off_cut_buckets(
        &self,
        request: &mut ColdRequest,
        ctx: &QueryContext,
    ) -> Option<ColdRequest> {
        let cut: BTreeSet<BucketStart> =
            ctx.scan_context.cutoffs.iter().map(|(dimension, _)| dimension.bucket).collect();
        request.split_off(&cut, self.resources.rules.dimension_values)
    }

    /// Counts the values of the query's dimensions in these buckets of a cold table.
    pub(super) async fn count_cold_values(
        &self,
        segment: &v1::Segment,
        QueryContext { query, job, .. }: &QueryContext,
        buckets: &BTreeSet<BucketStart>,
    ) -> Result<DistinctCounts, ReadError> {
        let mut counts = DistinctCounts::default();
        if buckets.is_empty() {
            return Ok(counts);
        }
        let limit = self.resources.rules.dimension_values;
        for dimension in query.dimensions() {
            let dimensions = std::iter::once(dimension);
            let request =
                ColdRequest::for_values(query.site.only(), dimensions, buckets.iter().copied(), limit);
            let reader = self.reader(job);
            let rows = reader.cold_rows(segment, request).await?;
            counts = add_counts(counts, rows.frames.clone(), dimension, job).await?;
        }
        Ok(counts)
    }

    /// Counts the values of the query's dimensions in a segment of which it reads only some URLs. Returns `None` if its rows show all values.
    pub(super) async fn count_values_beside_urls(
        &self,
        source: &SelectedSegment,
        job: &Job,
    ) -> Result<Option<DistinctCounts>, ReadError> {
        let request = &*source.request;
        // Rows of days have the limit applied already.
        if source.is_of_days || request.urls.is_none() && request.url_prefix.is_none() {
            return Ok(None);
        }
        let all =
            ShardFilter { shards: self.resources.rules.shards.shards().collect(), ..ShardFilter::default() };
        let mut counts = DistinctCounts::default();
        for dimension in request.dimensions.iter().filter(|name| !is_ad_hoc(name)) {
            let values = ScanRequest::for_values(
                request.site.clone(),
                vec![dimension.clone()],
                request.from..request.to,
            );
            let reader = self.reader(job);
            let frames = reader.frames(&source.segment, &values, &all).await?;
            counts = add_counts(counts, frames, dimension, job).await?;
        }
        Ok(Some(counts))
    }
}

/// Returns the rows of a cold table together with those of its buckets that have a cutoff.
pub(super) fn with_cut_buckets(rows: &ColdRows, cut: &ColdRows) -> Arc<ColdRows> {
    let mut frames = [rows.frames.as_slice(), &cut.frames].concat();
    frames.sort_by_key(|frame| frame.start());
    let mut facts = rows.facts.clone();
    facts.merge(&cut.facts);
    let salted_urls = &rows.salted_urls | &cut.salted_urls;
    Arc::new(ColdRows {
        frames,
        facts,
        left_out: rows.left_out.clone(),
        salted_urls,
        page_lists: rows.page_lists.clone(),
    })
}

/// Returns the requested buckets of these days that have events beside their cold tables.
pub(super) fn late_buckets(
    ctx: &QueryContext,
    days: &[DayStart],
    uncommitted: &BTreeSet<BucketStart>,
    request: &ColdRequest,
) -> BTreeSet<BucketStart> {
    let Some(history) = ctx.committed.history() else { return BTreeSet::new() };
    let committed = days.iter().filter_map(|&day| history.day(day)).flat_map(|day| day.open_buckets());
    committed
        .chain(uncommitted.iter().copied())
        .filter(|&bucket| history.bucket(bucket).through > 0 && request.includes(bucket))
        .collect()
}

async fn add_counts(
    mut counts: DistinctCounts,
    frames: Vec<Arc<Frame>>,
    dimension: &str,
    job: &Job,
) -> Result<DistinctCounts, Stopped> {
    let dimension = dimension.to_owned();
    let bytes = frames.iter().map(|frame| frame.row_count() * size_of::<u32>()).sum();
    let counted = job.run_sized(bytes, move || {
        for frame in frames {
            for site in frame.sites() {
                let key = DimensionOfBucket {
                    site: site.to_owned(),
                    bucket: frame.start(),
                    dimension: dimension.clone(),
                };
                counts.add(key, frame.value_count(site, &dimension), false);
            }
        }
        counts
    });
    counted.await.map_err(|_| Stopped)
}
