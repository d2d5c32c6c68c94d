//! Request for rows of a segment.

use super::shard_filter::RowShardFilter;
use crate::format::scan::digest::Digest;
use crate::format::scan::{Selection, UrlList};
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::schema::Measure;
use tidemark_model::data::time::BucketStart;

/// Rows and columns that a query needs of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanRequest {
    /// Only this site, or this list of sites; all sites if not set.
    pub site: Option<String>,
    /// Only these URLs; all URLs if not set. Facts have no URL, so they are always included.
    pub urls: Option<UrlList>,
    /// Only URLs with this prefix.
    pub url_prefix: Option<String>,
    /// First bucket. For rows of days: the day of this bucket is included.
    pub from: BucketStart,
    /// End of the range, exclusive. For rows of days: days that begin before it are included.
    pub to: BucketStart,
    /// Dimensions to read. A query should always use the same order, because the order is a part of the cache key.
    pub dimensions: Vec<String>,
    /// Measures to read, in the same order each time.
    pub measures: Vec<Measure>,
    /// Includes the URL of rows. Without it, rows of all URLs are merged and take little memory.
    pub with_urls: bool,
    /// Includes rows.
    pub rows: bool,
    /// Includes facts.
    pub facts: bool,
}

impl ScanRequest {
    pub(super) fn at(&self, (from, to): (BucketStart, BucketStart)) -> Self {
        Self { from, to, ..self.clone() }
    }

    /// Returns whether all rows of a site and bucket may be one.
    pub(super) fn reads_whole_sites(&self) -> bool {
        !self.with_urls && self.urls.is_none() && self.url_prefix.is_none() && self.dimensions.is_empty()
    }

    /// Converts the request to a selection of `sites`, the spellings of its site. With a `filter`, rows keep their URL, because it determines their shard.
    pub(super) fn selection(
        &self,
        sites: Option<Vec<String>>,
        filter: Option<&RowShardFilter>,
        shards: Option<Vec<ShardId>>,
    ) -> Selection {
        Selection {
            sites,
            urls: self.urls.clone(),
            url_prefix: self.url_prefix.clone(),
            from: self.from,
            to: self.to,
            dimensions: self.dimensions.clone(),
            measures: self.measures.clone(),
            with_urls: self.with_urls || filter.is_some(),
            shards,
            facts: self.facts,
            rows: self.rows,
        }
    }

    /// Returns a hash of everything except for the time range. It stands for the request in caches.
    pub(super) fn digest(&self) -> Digest {
        let Self { site, urls, url_prefix, from: _, to: _, dimensions, measures, with_urls, rows, facts } =
            self;
        let measures = Vec::from_iter(measures.iter().map(|Measure { name, aggregate, event_kind }| {
            (name, std::mem::discriminant(aggregate), aggregate.value(), event_kind)
        }));
        Digest::new(&(site, urls, url_prefix, dimensions, measures, with_urls, rows, facts))
    }
}
