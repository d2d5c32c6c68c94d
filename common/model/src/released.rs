//! Items of released versions that Tidemark itself no longer uses.
//!
//! Owns: their deprecated forms, so that programs written for `tidemark_rollup` still compile.
//! Does not own: any rule. `docs/older-releases.md` lists the items that have no such form.
#![allow(deprecated, reason = "these items refer to each other")]

use crate::data::blocks::block::{BlockGroup, BlockId, DecodedBlock, ProducerId};
use crate::data::blocks::coverage::Coverage;
use crate::data::blocks::derived_id::EVENTS_WITHOUT_TIME;
use crate::data::blocks::slice::BlockPart;
use crate::data::fingerprint::SchemaFingerprint;
use crate::data::frames::frame::Frame;
use crate::data::frames::rows::FramePart;
use crate::data::frames::rows::builder::FrameBuilder;
use crate::data::frames::shard::{ScratchPool, Shard};
use crate::data::schema::Schema;
use crate::data::time::{BucketStart, Granularity};
use crate::data::web::canonical::{self, KeepParams};
use crate::query::event_search::{EventField, EventSearch};
use crate::query::scan::{ScanContext, ScanResult, order_query, scan_order_untruncated};
use crate::query::{Field, Predicate, Query, SiteSelection};

/// Earlier name of [`frame`](crate::data::frames::frame).
pub mod bucket {
    pub use crate::data::frames::frame::ClosedTable;
    use crate::data::frames::frame::{Frame, FramePosition};

    /// Earlier name of [`Frame`].
    #[deprecated(note = "use `tidemark_model::data::frame::Frame`")]
    pub type Bucket = Frame;

    /// Earlier name of [`FramePosition`].
    #[deprecated(note = "use `tidemark_model::data::frame::FramePosition`")]
    pub type BucketPosition = FramePosition;
}

/// Earlier place of the facts of a [`frame`](crate::data::frames::frame).
pub mod table {
    /// Facts about a site's events.
    #[deprecated(note = "use `tidemark_model::data::frame::SiteFacts`")]
    pub type SiteFacts = crate::data::frames::frame::SiteFacts;
}

/// Type of [`ScanContext::cutoffs`]. It is empty, because scans keep all values.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CardinalityCutoffs;

impl Schema {
    /// Returns true for a column that follows those of 0.4.0 in exported tables.
    #[deprecated(note = "use `column_rank`")]
    pub fn is_appended_column(&self, name: &str) -> bool {
        self.column_rank(name) > 0
    }
}

/// Earlier name of [`FrameBuilder`].
#[deprecated(note = "use `FrameBuilder`")]
pub type RollupBuilder<'a> = FrameBuilder<'a>;

/// Earlier name of [`FramePart`].
#[deprecated(note = "use `FramePart`")]
pub type RollupPart<'a> = FramePart<'a>;

/// Overlap of a bucket in memory with its commits.
#[deprecated(note = "compare `Frame::coverage` with the coverage of the commits")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitOverlap {
    /// The bucket is not in memory.
    NotInMemory,
    /// The bucket includes all blocks of the commits.
    Includes,
    /// The bucket and the commits share no block.
    Disjoint,
    /// The bucket has some blocks of the commits, but not all.
    Mixed,
}

impl BlockGroup {
    /// Adds a decoded block, all of whose events count.
    #[deprecated(note = "use `add`")]
    pub fn push(&mut self, id: BlockId, block: &DecodedBlock) {
        let empty = tidemark_proto::v1::Block { sealed_at_ms: block.sealed_at_ms, ..Default::default() };
        self.add(id, &BlockPart::whole(block).to_reduced_block(&empty, block));
    }
}

impl ScratchPool {
    /// Lends buffers for decoding blocks.
    #[deprecated(note = "keep a `DecodedBlock`")]
    pub fn with_decoder<T>(&self, decode: impl FnOnce(&mut DecodedBlock) -> T) -> T {
        decode(&mut DecodedBlock::default())
    }
}

impl Shard {
    /// Compares a bucket with `committed`, the coverage of its commits.
    #[deprecated(note = "compare `Frame::coverage` with the coverage of the commits")]
    pub fn commit_overlap(&self, start: BucketStart, committed: &Coverage) -> CommitOverlap {
        let Some(bucket) = self.bucket(start) else { return CommitOverlap::NotInMemory };
        if bucket.coverage().is_disjoint(committed) {
            CommitOverlap::Disjoint
        } else if bucket.coverage().includes(committed) {
            CommitOverlap::Includes
        } else {
            CommitOverlap::Mixed
        }
    }
}

/// Returns the first rows of each time step over all buckets of a shard, with the measure that orders them.
#[deprecated(note = "use `scan_order_untruncated`")]
pub fn scan_order(buckets: &[&Frame], query: &Query, context: &ScanContext) -> ScanResult {
    let mut scanned = scan_order_untruncated(buckets, query, context);
    scanned.partial.truncate_to_limit(&order_query(query));
    scanned
}

impl ScanResult {
    /// Returns an empty result for the pass that orders the rows.
    #[deprecated(note = "use `ScanResult::new(&order_query(query))`")]
    pub fn new_order(query: &Query) -> Self {
        Self::new(&order_query(query))
    }
}

impl SchemaFingerprint {
    /// Returns true if no name of both schemas is defined differently.
    #[deprecated(note = "use `conflict`")]
    pub fn is_compatible_with(&self, other: &Self) -> bool {
        self.conflict(other).is_none()
    }
}

impl ProducerId {
    /// Returns true for requests with a key, and for events with an id but no time.
    #[deprecated(note = "read `is_timed_by_receiver` of a block's columns")]
    pub const fn may_be_resealed(self) -> bool {
        self.has_keyed_requests() || self.has_derived_ids() && self.as_u128() as u64 >= EVENTS_WITHOUT_TIME
    }
}

impl Query {
    /// Returns true if no step has buckets of two UTC days.
    #[deprecated(note = "read `granularity` and `calendar`")]
    pub fn has_steps_within_utc_days(&self) -> bool {
        match self.granularity {
            Granularity::FiveMinutes => true,
            Granularity::Hour | Granularity::Day => self.calendar.is_utc(),
            Granularity::Week | Granularity::Month | Granularity::All => false,
        }
    }

    /// Adds the other names of each URL in the filters.
    #[deprecated(note = "use `match_urls`")]
    pub fn add_canonical_urls(&mut self, keep: &KeepParams) {
        for filter in self.filters.iter_mut().filter(|filter| filter.field == Field::Url) {
            add_url_names(&mut filter.predicate, &self.site, keep);
        }
    }
}

impl EventSearch {
    /// Adds the other names of each URL in the conditions.
    #[deprecated(note = "use `match_urls`")]
    pub fn add_canonical_urls(&mut self, keep: &KeepParams) {
        for (field, predicate) in &mut self.filters {
            if *field == EventField::Query(Field::Url) {
                add_url_names(predicate, &self.site, keep);
            }
        }
    }
}

/// Unlike `match_urls`, leaves a predicate that can still be encoded.
fn add_url_names(predicate: &mut Predicate, site: &SiteSelection, keep: &KeepParams) {
    let SiteSelection::One(site) = site else { return };
    match predicate {
        Predicate::In(urls) | Predicate::NotIn(urls) => {
            let names: Vec<String> =
                urls.iter().flat_map(|url| canonical::names_of(site, url, keep)).collect();
            urls.extend(names);
        }
        Predicate::Prefix(text)
        | Predicate::NotPrefix(text)
        | Predicate::Suffix(text)
        | Predicate::NotSuffix(text)
        | Predicate::Contains(text)
        | Predicate::ContainsAnyCase(text)
        | Predicate::NotContains(text) => {
            let path = canonical::url(site, text, keep).map(|page| page.url.into_owned());
            // Only whole addresses: any other text may begin or end within an escape or a name.
            if let Ok(path) = path
                && text.contains("://")
            {
                *text = path;
            }
        }
        Predicate::Part(_) | Predicate::Url(_) | Predicate::List(..) => {}
    }
}
