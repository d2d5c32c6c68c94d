//! Parts: cold tables whose entry in the catalog names their sites and times, so that a query opens only its own.
//!
//! An entry has a hash of each site. A range of names would be shorter, but it could not keep a small site apart from a large neighbour in the
//! alphabet. Until its conversion, an entry may lack this index, and then has any site at any time.
//!
//! The hash also puts each site into one of sixteen *lanes*. Parts of different lanes share no site, so different nodes can merge them.

use crate::format::table::FlushId;
use crate::store::paths::{BucketSegment, ObjectPath};
use std::collections::BTreeSet;
use std::ops::Range;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::canonical::{listed_sites, site_name};
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Sites up to which one file does for all, if their events fit.
pub(crate) const FEW_SITES: usize = 8;

/// Site, whatever its spelling.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SiteHash(pub u64);

impl SiteHash {
    /// Returns the same hash in every release.
    pub fn new(site: &str) -> Self {
        Self(xxh3_64(site_name(site).as_bytes()))
    }

    /// Returns false if a cold table has neither events nor receipts of the site.
    pub fn may_be_in(self, table: &v1::Segment) -> bool {
        !is_part(table) || table.site_hashes.contains(&self.0)
    }

    pub(crate) const fn lane(self) -> u32 {
        (self.0 % u16::BITS as u64) as u32
    }
}

/// Hashes of the sites of a list, or of all sites.
#[derive(Debug)]
pub struct SiteHashes(Option<Vec<SiteHash>>);

impl SiteHashes {
    /// `None` stands for all sites.
    pub fn new(sites: Option<&str>) -> Self {
        Self(sites.map(|sites| listed_sites(sites).map(SiteHash::new).collect()))
    }

    /// Returns false if a table has none of the sites.
    pub fn may_be_in(&self, table: &v1::Segment) -> bool {
        self.0.as_ref().is_none_or(|sites| sites.iter().any(|site| site.may_be_in(table)))
    }
}

/// Set of lanes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lanes(u16);

impl Lanes {
    /// Returns the lanes that these cold tables may have.
    pub(crate) fn used_by<'a>(tables: impl IntoIterator<Item = &'a v1::Segment>) -> Self {
        let mut lanes = 0;
        for table in tables {
            if !is_part(table) {
                return Self(u16::MAX);
            }
            for &hash in &table.site_hashes {
                lanes |= 1 << SiteHash(hash).lane();
            }
        }
        Self(lanes)
    }

    /// Returns the lane if there is exactly one.
    pub(crate) fn only(self) -> Option<u32> {
        self.0.is_power_of_two().then(|| self.0.trailing_zeros())
    }

    pub(crate) fn meet(self, table: &v1::Segment) -> bool {
        self.0 & Self::used_by([table]).0 != 0
    }
}

/// Returns true if the entry of a cold table names its sites.
pub const fn is_part(table: &v1::Segment) -> bool {
    !table.site_hashes.is_empty()
}

/// Returns true if these parts have so many sites that work for one of them should leave the others alone.
pub(crate) fn have_many_sites(parts: &[v1::Segment]) -> bool {
    let mut sites = BTreeSet::new();
    parts.iter().flat_map(|part| &part.site_hashes).any(|hash| sites.insert(hash) && sites.len() > FEW_SITES)
}

/// Returns false if a segment has none of these buckets.
pub(crate) fn has_buckets(segment: &v1::Segment, buckets: &Range<BucketStart>) -> bool {
    let times = time_range(segment);
    times.start < buckets.end.time() && buckets.start.time() < times.end
}

/// Returns a time that has all buckets of a segment.
pub fn time_range(segment: &v1::Segment) -> Range<EventTime> {
    let bucket = |seconds| BucketStart::from_unix_seconds(seconds).filter(|_| segment.last_bucket_s != 0);
    let stated = bucket(segment.first_bucket_s).zip(bucket(segment.last_bucket_s));
    let buckets = stated.or_else(|| flush_name(segment).map(|name| (name.bucket, name.bucket)));
    buckets.map_or(EventTime::EPOCH..EventTime::MAX, |(first, last)| first.time()..last.end())
}

/// Returns the name that a flush gave to its events. Compaction keeps it.
pub(crate) fn flush_name(raw: &v1::Segment) -> Option<BucketSegment> {
    let path = if raw.flushed_as.is_empty() { &raw.path } else { &raw.flushed_as };
    match path.parse() {
        Ok(ObjectPath::Raw(name)) => Some(name),
        _ => None,
    }
}

/// Returns the identity that the flush has within its table.
pub(crate) fn flush_id(raw: &v1::Segment) -> Option<FlushId> {
    flush_name(raw).map(|name| (name.bucket, name.attempt))
}
