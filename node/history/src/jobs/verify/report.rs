//! Report of a verification.

use crate::day::DayStart;
use std::collections::BTreeSet;
use std::fmt;
use tidemark_model::data::time::BucketStart;

/// Maximum number of listed differences. The report counts all of them.
pub const LISTED: usize = 1_000;

/// Result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    /// Number of buckets compared with their raw events: one per commit, and one per bucket of a compacted day.
    pub buckets: u64,
    /// Number of buckets without a comparison, because their raw events are no longer kept.
    pub without_raw: u64,
    /// Number of buckets with raw events whose days have no tables to compare them with.
    pub without_rows: u64,
    /// Number of frozen or unconverted days of which only the checksums were compared.
    pub checksummed_days: u64,
    /// Number of days whose rows were compared with their buckets.
    pub days: u64,
    /// Number of compared rows.
    pub rows: u64,
    /// Number of compared values of measures.
    pub cells: u64,
    /// Number of recounted blocks.
    pub blocks: u64,
    /// Number of recounted events.
    pub events: u64,
    /// Number of events in cold tables that were compared with their receipts and totals.
    pub cold_events: u64,
    /// First differences.
    pub differences: Vec<Difference>,
    /// Total number of differences.
    pub different: u64,
    /// All days with a difference, listed or not.
    pub different_days: BTreeSet<DayStart>,
}

impl VerifyReport {
    /// Returns whether there is no difference.
    pub const fn is_equal(&self) -> bool {
        self.different == 0
    }

    pub(super) fn add(&mut self, difference: Difference) {
        self.different += 1;
        self.different_days.insert(match difference.at {
            ComparedPart::Bucket(bucket) => DayStart::of(bucket),
            ComparedPart::Day(day) => day,
        });
        if self.differences.len() < LISTED {
            self.differences.push(difference);
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.buckets += other.buckets;
        self.without_raw += other.without_raw;
        self.checksummed_days += other.checksummed_days;
        self.without_rows += other.without_rows;
        self.days += other.days;
        self.rows += other.rows;
        self.cells += other.cells;
        self.blocks += other.blocks;
        self.events += other.events;
        self.cold_events += other.cold_events;
        self.different += other.different;
        self.different_days.extend(other.different_days);
        let room = LISTED.saturating_sub(self.differences.len());
        self.differences.extend(other.differences.into_iter().take(room));
    }
}

/// Compared part of history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ComparedPart {
    /// A bucket.
    Bucket(BucketStart),
    /// Rows of a whole day.
    Day(DayStart),
}

impl fmt::Display for ComparedPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bucket(bucket) => write!(f, "bucket {}", bucket.time()),
            Self::Day(day) => write!(f, "day {day}"),
        }
    }
}

/// Kind of a difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DifferenceKind {
    /// Value of a measure in a row.
    Measure(String),
    /// Row that exists on one side only.
    Row,
    /// Facts of a site.
    Facts,
    /// Distinct visitors of a whole site, counted by a second algorithm.
    Visitors(String),
    /// Set of blocks.
    Blocks,
    /// Damaged or missing object.
    Object,
}

impl fmt::Display for DifferenceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Measure(name) => f.write_str(name),
            Self::Row => f.write_str("row"),
            Self::Facts => f.write_str("facts"),
            Self::Visitors(name) => write!(f, "second count of {name}"),
            Self::Blocks => f.write_str("blocks"),
            Self::Object => f.write_str("object"),
        }
    }
}

/// Difference between stored and recounted data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Part of history with the difference.
    pub at: ComparedPart,
    /// Site; empty if the difference concerns all sites.
    pub site: String,
    /// URL; empty if the difference concerns all URLs.
    pub url: String,
    /// Names and values of the dimensions that are set.
    pub dimensions: Vec<(String, String)>,
    /// Kind of the difference.
    pub differs: DifferenceKind,
    /// Stored value.
    pub stored: String,
    /// Recounted value.
    pub recomputed: String,
}

impl Difference {
    pub(super) fn of(
        at: ComparedPart,
        differs: DifferenceKind,
        stored: impl fmt::Display,
        recomputed: impl fmt::Display,
    ) -> Self {
        let site = String::new();
        let url = String::new();
        let stored = stored.to_string();
        let recomputed = recomputed.to_string();
        Self { at, site, url, dimensions: Vec::new(), differs, stored, recomputed }
    }

    pub(super) fn on(self, site: &str) -> Self {
        Self { site: site.to_owned(), ..self }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {}", self.at, self.differs)?;
        if !self.site.is_empty() {
            write!(f, " of {}{}", self.site, self.url)?;
        }
        for (name, value) in &self.dimensions {
            write!(f, ", {name} {value:?}")?;
        }
        write!(f, ": stored {}, recounted {}", self.stored, self.recomputed)
    }
}
