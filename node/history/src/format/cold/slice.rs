//! Slices in memory: the events of a site in one local day.

mod fingerprint;

pub(crate) use fingerprint::Fingerprint;

use super::builder::LocalDay;
use super::totals::Totals;
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Position of the URL among the fields, which are the columns with texts.
pub(super) const URL: usize = 0;
/// Position of the kind.
pub(super) const KIND: usize = 1;
/// Position of the first dimension.
pub(super) const DIMENSIONS: usize = 2;

/// Returns the position of the last field, which has the [dimensions outside the schema](tidemark_model::data::blocks::event_table::MoreObject::lasting).
pub(super) fn more_field(schema: &Schema) -> usize {
    DIMENSIONS + schema.dimensions().len()
}

pub(super) fn field_count(schema: &Schema) -> usize {
    more_field(schema) + 1
}

/// Returns true if the totals of a slice have numbers for the keys of a field.
pub(super) fn has_totals(field: usize, schema: &Schema) -> bool {
    field != KIND && field != more_field(schema)
}

/// Description of a slice, as the index has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SliceHead {
    pub(crate) day: LocalDay,
    /// First bucket with events or facts.
    pub(crate) first: BucketStart,
    /// Last bucket with events or facts.
    pub(crate) last: BucketStart,
    pub(crate) events: usize,
    pub(crate) visitors: Visitors,
    /// Bitmap of the dimensions in which the writer has stored values as `(other)`. New slices keep all values.
    pub(super) capped: u64,
    /// The writer has dropped the dimensions outside the schema. New slices keep them.
    pub(super) lacks_more: bool,
    /// Other events of its day had become anonymous before, so a visitor of both counts twice.
    pub(crate) repeats_visitors: bool,
}

const _: () = assert!(tidemark_model::data::schema::MAX_DIMENSIONS <= u64::BITS as usize);

/// Identity of a slice's visitors. Events refer to them by number, from 1 in the order of their first event, so a number says nothing about a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visitors {
    /// A list has the hash of each of these visitors.
    Hashes(usize),
    /// A list has a pseudonym of each, which is the same in the other slices of the day. Only for days that are not one slice.
    Pseudonyms(usize),
    /// There is no list. The random number keeps these visitors apart from those of other slices.
    Numbers(u64),
}

impl Visitors {
    /// Returns the length of the list.
    pub(super) const fn listed(self) -> usize {
        match self {
            Self::Hashes(len) | Self::Pseudonyms(len) => len,
            Self::Numbers(_) => 0,
        }
    }

    /// Returns true if the events of the slice can have this many visitors.
    pub(super) const fn can_be(self, count: usize) -> bool {
        matches!(self, Self::Numbers(_)) || count == self.listed()
    }

    /// Returns true if a visitor can have this number.
    pub(super) const fn includes(self, number: u32) -> bool {
        matches!(self, Self::Numbers(_)) || number as usize <= self.listed()
    }

    /// Returns the hash that stands for the visitor with this number, and 0 for the number 0.
    #[inline]
    pub(super) fn hash(self, number: u32, list: &[u64]) -> u64 {
        match self {
            _ if number == 0 => 0,
            Self::Numbers(seed) => made_up_hash(seed, number.into()),
            Self::Hashes(_) | Self::Pseudonyms(_) => list[number as usize - 1],
        }
    }
}

/// Returns the hash that stands for a visitor without one.
pub(super) fn made_up_hash(seed: u64, number: u64) -> u64 {
    xxh3_64_with_seed(&number.to_le_bytes(), seed)
}

impl SliceHead {
    /// Returns whether its visitors can be found.
    pub(crate) const fn has_hashes(&self) -> bool {
        matches!(self.visitors, Visitors::Hashes(1..))
    }

    /// Returns true if its visitors cannot be matched with those of later events.
    pub(crate) const fn is_anonymous(&self) -> bool {
        self.events > 0 && matches!(self.visitors, Visitors::Numbers(_) | Visitors::Pseudonyms(1..))
    }

    /// Returns true if values of the dimension at this position were beyond the limit.
    pub(crate) const fn is_capped(&self, dimension: usize) -> bool {
        self.capped >> dimension & 1 == 1
    }

    /// Returns the number of buckets from the first to the last.
    pub(super) const fn bucket_count(&self) -> u32 {
        self.offset_of(self.last) + 1
    }

    /// Returns the position of one of its buckets.
    pub(super) const fn offset_of(&self, bucket: BucketStart) -> u32 {
        (bucket.as_unix_seconds() - self.first.as_unix_seconds()) / BUCKET_SECONDS
    }

    /// Returns the bucket at a position.
    pub(super) fn bucket_at(&self, offset: u32) -> BucketStart {
        after_buckets(self.first, offset).unwrap_or(self.last)
    }
}

pub(super) fn after_buckets(start: BucketStart, count: u32) -> Option<BucketStart> {
    BucketStart::from_unix_seconds(start.as_unix_seconds().checked_add(count.checked_mul(BUCKET_SECONDS)?)?)
}

/// Events, totals and facts of a site in a local day.
#[derive(Debug)]
pub(crate) struct Slice {
    pub(crate) head: SliceHead,
    /// By field: the texts that events have, ascending.
    pub(super) keys: Vec<Vec<String>>,
    pub(crate) facts: BTreeMap<BucketStart, SiteFacts>,
    /// Not set if the site keeps totals only.
    pub(super) events: Option<Events>,
    pub(super) totals: Option<Totals>,
}

/// Columns of events. An empty column stands for zeros.
#[derive(Debug, Hash)]
pub(super) struct Events {
    /// By field: position in the keys.
    pub(super) keys: Vec<Vec<u32>>,
    /// Position of the bucket.
    pub(super) bucket: Vec<u32>,
    /// Number of the visitor, or 0.
    pub(super) visitor: Vec<u32>,
    /// By number minus one: hash or pseudonym.
    pub(super) list: Vec<u64>,
    /// By value of the schema: the number plus one, or 0.
    pub(super) values: Vec<Vec<u64>>,
}

impl Events {
    pub(super) fn key(&self, field: usize, event: usize) -> usize {
        self.keys[field].get(event).map_or(0, |&key| key as usize)
    }

    pub(super) fn value(&self, value: usize, event: usize) -> u64 {
        self.values[value].get(event).copied().unwrap_or(0)
    }

    /// Returns the entry of an event's visitor in the list, or 0.
    pub(super) fn listed_visitor(&self, event: usize) -> u64 {
        let position = (self.visitor[event] as usize).checked_sub(1);
        position.and_then(|position| self.list.get(position)).copied().unwrap_or(0)
    }
}

impl Slice {
    /// Drops the hashes of visitors. The slice must have all events of its day. `seed` is a random number.
    pub(crate) fn number_visitors(&mut self, seed: u64) {
        let Some(events) = &mut self.events else { return };
        events.list = Vec::new();
        self.head.visitors = Visitors::Numbers(seed);
        self.totals = None;
    }

    /// Replaces the hashes of visitors by pseudonyms. The caller uses one key for the slices of a day, and then drops it.
    pub(crate) fn rename_visitors(&mut self, key: &RandomState) {
        let Some(events) = &mut self.events else { return };
        for hash in &mut events.list {
            *hash = key.hash_one(*hash).max(1);
        }
        self.head.visitors = Visitors::Pseudonyms(events.list.len());
        self.totals = None;
    }

    /// Replaces the events by their totals.
    pub(crate) fn drop_events(&mut self, schema: &Schema) {
        if let Some(events) = self.events.as_mut().filter(|_| self.head.events > 0) {
            self.keys[more_field(schema)] = vec![String::new()];
            events.keys[more_field(schema)].clear();
        }
        self.totals = Totals::of(self, schema).or(self.totals.take());
        self.events = None;
    }

    /// Returns a description of the first part that does not follow from the events.
    pub(crate) fn inconsistency(&self, schema: &Schema) -> Option<String> {
        let counted: u64 = self.facts.values().map(|facts| facts.counted).sum();
        if counted != self.head.events as u64 {
            return Some(format!("a receipt of {counted} events beside {}", self.head.events));
        }
        let stored = self.totals.as_ref()?;
        let differs = stored.first_wrong_measure(self, schema)?;
        Some(format!("other totals of {}", schema.measures()[differs].name))
    }
}
