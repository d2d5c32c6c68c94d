//! Numbers of distinct values in stored data of which a query reads only a part.
//!
//! Owns: the further reads for these numbers.
//! Does not own: their use, which is to detect that a bucket may exceed the limit on values (`tidemark-coordinator`).
//!
//! The limit applies to all events of a site and bucket, whatever a query selects. The numbers are those of all shards, so that no URL
//! must be read. They are upper bounds: a census decides.

use super::QueryExecutor;
use crate::query::query_context::QueryContext;
use crate::query::segment_selection::SelectedSegment;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::format::cold::ColdRequest;
use tidemark_history::reader::{ReadError, ScanRequest, ShardFilter};
use tidemark_model::data::bucket::Bucket;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::scan::{DimensionOfBucket, DistinctCounts};
use tidemark_proto::v1;

impl QueryExecutor {
    /// Counts the values of the query's dimensions in these buckets of a cold table.
    pub(super) async fn count_cold_values(
        &self,
        segment: &v1::Segment,
        QueryContext { query, .. }: &QueryContext,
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
            add_counts(
                &mut counts,
                &self.history.reader.cold_rows(segment, request).await?.rollups,
                dimension,
            );
        }
        Ok(counts)
    }

    /// Counts the values of the query's dimensions in a segment of which it reads only some URLs. Returns `None` if its rows show all values.
    pub(super) async fn count_values_beside_urls(
        &self,
        source: &SelectedSegment,
    ) -> Result<Option<DistinctCounts>, ReadError> {
        let request = &*source.request;
        // Rows of days have the limit applied already.
        if source.is_of_days || request.urls.is_none() && request.url_prefix.is_none() {
            return Ok(None);
        }
        let all =
            ShardFilter { shards: self.resources.rules.shards.shards().collect(), ..ShardFilter::default() };
        let mut counts = DistinctCounts::default();
        for dimension in &request.dimensions {
            let values = ScanRequest::for_values(
                request.site.clone(),
                vec![dimension.clone()],
                request.from..request.to,
            );
            add_counts(
                &mut counts,
                &self.history.reader.rollups(&source.segment, &values, &all).await?,
                dimension,
            );
        }
        Ok(Some(counts))
    }
}

fn add_counts(counts: &mut DistinctCounts, rollups: &[Arc<Bucket>], dimension: &str) {
    for rollup in rollups {
        for site in rollup.sites() {
            let key = DimensionOfBucket {
                site: site.to_owned(),
                bucket: rollup.start(),
                dimension: dimension.to_owned(),
            };
            counts.add(key, rollup.value_count(site, dimension), false);
        }
    }
}
