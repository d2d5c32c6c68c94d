//! Cold tables: the events of days and months without ids, properties and exact times, and the totals of large sites. This module does no I/O.
//!
//! ```text
//! file:     a section for each site, then the footer
//! section:  facts, totals of the site, sums by bucket | for the URL and each dimension: texts, summary, keys, totals | stories
//!           | sketches of buckets and keys | columns of events, in blocks | copies of rare events
//! ```
//!
//! A section has *slices*: the events of a site in one local day, sorted by URL, kind and bucket. The *keys* of a slice are the texts that it uses.
//! Its events refer to them by position, and its totals have a row for each. The columns of a large slice are *packed*: a scan reads the events
//! that it has selected, and no others. Small slices share blocks, which are compressed as a whole.
//!
//! The dimensions outside the schema are one further field, whose text has all of them. So their names need no limit that sites would share.
//!
//! Invariants:
//! * A checksum protects every byte that is read, and no input causes a panic.
//! * Totals, summaries, stories and copies are a function of the events.

mod batch;
mod bitmap;
mod builder;
mod chunks;
mod codec;
mod column;
mod footer;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod numbers;
mod plan;
mod rare;
mod request;
mod scan;
mod section;
mod single_events;
mod slice;
mod stories;
mod summary;
mod totals;
mod write;

pub use batch::{BatchRows, ColdBatch};
pub(crate) use builder::{LocalDay, SliceBuilder, TextIds};
pub use footer::ColdFooter;
pub use plan::ColdPlan;
pub use request::{ColdRequest, Purpose, Span};
pub use scan::ColdRows;
pub(crate) use section::SectionReader;
pub use single_events::ColdEvents;
pub(crate) use slice::{Fingerprint, Slice, SliceHead};
pub(crate) use write::{ColdWriter, Layout};

use std::collections::BTreeMap;
use std::str::FromStr;
use tidemark_model::data::calendar::ALL_SITES;

/// Form of a site's events after their retention as raw events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OldEvents {
    /// `Returning` if the hash of a visitor comes back after more than 28 hours, otherwise `Anonymous`.
    #[default]
    Auto,
    /// Visitors are numbers within a day.
    Anonymous,
    /// The hashes of visitors stay, so that a visitor of several days counts once.
    Returning,
    /// Only totals stay.
    Totals,
}

impl OldEvents {
    /// Returns the name of the form, as settings give it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Anonymous => "anonymous",
            Self::Returning => "returning",
            Self::Totals => "totals",
        }
    }

    /// Returns the form of a site, given the forms by site; `*` stands for all other sites.
    pub(crate) fn for_site(forms: &BTreeMap<String, Self>, site: &str) -> Self {
        forms.get(site).or(forms.get(ALL_SITES)).copied().unwrap_or_default()
    }

    /// Returns true if this form deletes something that the other one may keep.
    pub(crate) const fn keeps_less_than(self, other: Self) -> bool {
        self.detail() < other.detail()
    }

    const fn detail(self) -> u8 {
        match self {
            Self::Totals => 0,
            Self::Anonymous => 1,
            Self::Auto => 2,
            Self::Returning => 3,
        }
    }
}

impl FromStr for OldEvents {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim() {
            "auto" => Ok(Self::Auto),
            "anonymous" => Ok(Self::Anonymous),
            "returning" => Ok(Self::Returning),
            "totals" => Ok(Self::Totals),
            _ => Err(format!(
                "{text:?} is not a form of old events: give auto, anonymous, returning or totals"
            )),
        }
    }
}
