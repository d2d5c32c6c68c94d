//! Request for rows of a segment.
//!
//! Owns: the request, its comparison without the time range, and its conversion to a selection.
//! Does not own: the included shards and buckets (`shard_filter`).

use super::shard_filter::RowShardFilter;
use crate::format::scan::Selection;
use std::hash::{Hash, Hasher};
use tidemark_model::data::schema::Measure;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;

/// Rows and columns that a query needs of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanRequest {
    /// Only this site; all sites if not set.
    pub site: Option<String>,
    /// Only these URLs, ascending; all URLs if not set. Facts have no URL, so they are always included.
    pub urls: Option<Vec<String>>,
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

    /// Returns whether both are equal except for the time range.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let Self { site, urls, url_prefix, from: _, to: _, dimensions, measures, with_urls, rows, facts } =
            self;
        *site == other.site
            && *urls == other.urls
            && *url_prefix == other.url_prefix
            && *dimensions == other.dimensions
            && *measures == other.measures
            && (*with_urls, *rows, *facts) == (other.with_urls, other.rows, other.facts)
    }

    /// Hashes everything except for the time range.
    pub(super) fn hash_likeness<H: Hasher>(&self, state: &mut H) {
        let Self { site, urls, url_prefix, from: _, to: _, dimensions, measures, with_urls, rows, facts } =
            self;
        (site, urls, url_prefix, dimensions, with_urls, rows, facts).hash(state);
        measures.len().hash(state);
        for Measure { name, aggregate, event_kind } in measures {
            (name, std::mem::discriminant(aggregate), aggregate.value(), event_kind).hash(state);
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let texts =
            |texts: &[String]| -> usize { texts.iter().map(|text| text.len() + size_of::<String>()).sum() };
        let one = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        one(&self.site)
            + one(&self.url_prefix)
            + self.urls.as_deref().map_or(0, texts)
            + texts(&self.dimensions)
            // The names within a measure are short.
            + self.measures.len() * 2 * size_of::<Measure>()
    }
}

impl Hash for ScanRequest {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.from, self.to).hash(state);
        self.hash_likeness(state);
    }
}
