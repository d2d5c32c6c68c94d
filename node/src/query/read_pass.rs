//! Passes of a query over its data.
//!
//! Owns: the scan of each kind of data, and the columns and URLs of segments that it needs.
//! Does not own: choosing the passes (`query::passes`), selecting the data (`query::read`), scanning itself (`tidemark_model::query::scan`).

use crate::query::query_context::{OpenPositions, QueryContext};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::format::cold::{ColdRequest, ColdRows, Purpose};
use tidemark_history::reader::ScanRequest;
use tidemark_model::data::bucket::Bucket;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::query::Query;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::scan::{
    DistinctCounts, ScanResult, TooManyUrls, UrlSums, scan_all, scan_order_untruncated, scan_winners,
    scan_without_active,
};

/// Pass over memory, journal and history.
#[derive(Clone, Debug)]
pub enum ReadPass {
    /// All rows with all measures.
    Everything,
    /// Sums that rank URLs.
    UrlSums(Arc<UrlSums>),
    /// All measures of these rows.
    Winners(Arc<Partial>),
    /// Everything but `active`, for a query that is repeated while open buckets grow. Shards with a position return only the events of open buckets
    /// after it, and the visitors of the last five minutes apart.
    Live(Arc<BTreeMap<ShardId, Arc<OpenPositions>>>),
}

impl ReadPass {
    pub(crate) fn without_results(&self) -> Self {
        match self {
            Self::UrlSums(_) => Self::UrlSums(Arc::default()),
            Self::Everything | Self::Live(_) | Self::Winners(_) => self.clone(),
        }
    }

    /// Returns whether the query is repeated while open buckets grow.
    pub(crate) fn goes_on(&self) -> bool {
        matches!(self, Self::Live(_))
    }

    /// Scans buckets that no longer change.
    pub(crate) fn scan(&self, buckets: &[&Bucket], ctx: &QueryContext) -> ScanResult {
        match self {
            Self::UrlSums(sums) => sums.add(buckets, &ctx.query, &ctx.scan_context),
            Self::Everything | Self::Winners(_) | Self::Live(_) => self.scan_open(buckets, ctx),
        }
    }

    /// Scans open buckets. The view of a shard may be repeated, so the result contains everything that was found.
    pub(crate) fn scan_open(
        &self,
        buckets: &[&Bucket],
        QueryContext { query, scan_context, .. }: &QueryContext,
    ) -> ScanResult {
        match self {
            Self::Everything => scan_all(buckets, query, scan_context),
            Self::UrlSums(_) => scan_order_untruncated(buckets, query, scan_context),
            Self::Winners(winners) => ScanResult {
                partial: scan_winners(buckets, winners, query, scan_context),
                distinct: DistinctCounts::default(),
            },
            // Repeated queries read active visitors apart.
            Self::Live(_) => scan_without_active(buckets, query, scan_context),
        }
    }

    /// Merges the scans of open buckets.
    pub(crate) fn merge_open(
        &self,
        open: &[ScanResult],
        QueryContext { query, .. }: &QueryContext,
    ) -> ScanResult {
        let mut all = ScanResult::new(query);
        match self {
            Self::UrlSums(sums) => {
                for scanned in open {
                    all.merge(&sums.add_scanned(scanned, query));
                }
            }
            Self::Everything | Self::Live(_) | Self::Winners(_) => all.merge_all(open),
        }
        all
    }

    /// Restricts a read of segments to the data that the pass needs.
    pub(crate) fn narrow(&self, want: &mut ScanRequest, query: &Query) {
        match self {
            Self::Everything | Self::Live(_) => {}
            Self::UrlSums(_) => {
                let order = &query.columns[query.measures[query.order_by].column].name;
                want.measures.retain(|measure| measure.name == *order);
            }
            Self::Winners(winners) => {
                want.urls = winners.page_names(query).or(want.urls.take());
                want.facts = false;
            }
        }
    }

    /// Notes the pages that a cold table has left out.
    pub(crate) fn note_left_out(&self, rows: &ColdRows, query: &Query) {
        if let Self::UrlSums(sums) = self {
            sums.note_salted_urls(&rows.salted_urls);
            for (start, &most) in &rows.left_out {
                sums.note_left_out(query.step_of(start.time()), most);
            }
        }
    }

    /// Restricts a read of a cold table to the data that the pass needs.
    pub(crate) fn narrow_cold(
        &self,
        request: &mut ColdRequest,
        QueryContext { query, first_pages, .. }: &QueryContext,
    ) {
        match self {
            Self::Everything | Self::Live(_) => {}
            Self::UrlSums(_) => {
                request.purpose = Purpose::Rank;
                request.first_pages = *first_pages;
                request.measures.retain(|measure| {
                    measure.name == query.columns[query.measures[query.order_by].column].name
                });
            }
            Self::Winners(winners) => request.pages = winners.page_names(query),
        }
    }

    /// Checks whether the read can still succeed.
    ///
    /// # Errors
    /// If the rows already exceed the limit of a node.
    pub(crate) fn check(&self) -> Result<(), TooManyUrls> {
        match self {
            Self::UrlSums(sums) => sums.check(),
            Self::Everything | Self::Live(_) | Self::Winners(_) => Ok(()),
        }
    }
}
