//! Forms of a day: the segments that have taken the place of its commits.
//!
//! ```text
//!              compaction             --keep-raw         --keep-days
//! Commits ───────────────> Compacted ───────────> Cold ─────────────> Expired
//!                                                                        ^
//!                          Rows ─────────────────────────────────────────┘
//! ```

use crate::catalog::part::SiteHash;
use crate::format::table::is_table;
use std::collections::BTreeSet;
use tidemark_proto::v1;

/// Form of a day. In each form, the commits of late events count beside these segments until the next compaction.
#[derive(Clone, Debug, PartialEq)]
pub enum DayForm {
    /// The day is not compacted yet.
    Commits,
    /// The day has each event twice. A large day gets this form hour by hour.
    Compacted {
        /// Tables, which answer for parts of the day.
        tables: Vec<v1::Segment>,
        /// Cold tables, which answer for the whole day.
        cold: Vec<v1::Segment>,
    },
    /// The raw events have expired.
    Cold {
        /// Cold tables of the day or of its month. They answer every query.
        cold: Vec<v1::Segment>,
    },
    /// A *frozen* day: sums that the [converter](crate::convert) cannot turn into events, because some or all raw events are gone.
    Rows {
        /// Five-minute rows; empty after their retention.
        five_minutes: Vec<v1::Segment>,
        /// Day rows with the same events. They answer only for whole days, in their stored time zone.
        days: Vec<v1::Segment>,
    },
    /// The day had events, and retention has deleted them. It is not an empty day.
    Expired,
}

impl DayForm {
    /// Decodes the lists of a record. No writer names both day rows and cold tables.
    pub(super) fn decode(
        five_minutes: Vec<v1::Segment>,
        days: Vec<v1::Segment>,
        cold: Vec<v1::Segment>,
    ) -> Self {
        match (five_minutes.as_slice(), days.as_slice(), cold.as_slice()) {
            ([], [], []) => Self::Expired,
            ([], _, [_, ..]) => Self::Cold { cold },
            (_, _, [_, ..]) => Self::Compacted { tables: five_minutes, cold },
            // Blocks of another region may have lost all events on their way. They make no cold table.
            (tables, [], []) if tables.iter().all(|table| is_table(table) && table.rows == 0) => {
                Self::Compacted { tables: five_minutes, cold }
            }
            (_, _, []) => Self::Rows { five_minutes, days },
        }
    }

    /// Returns the cold tables.
    pub fn cold_tables(&self) -> &[v1::Segment] {
        match self {
            Self::Compacted { cold, .. } | Self::Cold { cold } => cold,
            Self::Commits | Self::Rows { .. } | Self::Expired => &[],
        }
    }

    /// Returns those of the cold tables that may have a site, or all.
    pub(crate) fn parts_for(&self, site: Option<&str>) -> Vec<&v1::Segment> {
        let site = site.map(SiteHash::new);
        self.cold_tables().iter().filter(|table| site.is_none_or(|site| site.may_be_in(table))).collect()
    }

    /// Returns the tables, or the five-minute rows in their place.
    pub fn five_minutes(&self) -> &[v1::Segment] {
        match self {
            Self::Compacted { tables: segments, .. } | Self::Rows { five_minutes: segments, .. } => segments,
            Self::Commits | Self::Cold { .. } | Self::Expired => &[],
        }
    }

    /// Returns the day rows.
    pub fn day_rows(&self) -> &[v1::Segment] {
        match self {
            Self::Rows { days, .. } => days,
            Self::Commits | Self::Compacted { .. } | Self::Cold { .. } | Self::Expired => &[],
        }
    }

    /// Returns true for a frozen day whose five-minute rows have expired.
    pub const fn has_only_day_rows(&self) -> bool {
        matches!(self, Self::Rows { five_minutes, .. } if five_minutes.is_empty())
    }

    /// Returns the tables or rows with the most detail. Together they have each event once.
    pub(crate) fn finest_segments(&self) -> &[v1::Segment] {
        match self {
            Self::Rows { days, .. } if self.has_only_day_rows() => days,
            _ => self.five_minutes(),
        }
    }

    /// Puts other segments in the place of some. `None` drops a segment. Several segments may become the same one.
    pub(crate) fn map_segments(&mut self, map: impl Fn(&v1::Segment) -> Option<v1::Segment>) {
        let lists = match self {
            Self::Commits | Self::Expired => vec![],
            Self::Compacted { tables, cold } => vec![tables, cold],
            Self::Cold { cold } => vec![cold],
            Self::Rows { five_minutes, days } => vec![five_minutes, days],
        };
        for list in lists {
            let mut paths = BTreeSet::new();
            *list =
                list.iter().filter_map(&map).filter(|segment| paths.insert(segment.path.clone())).collect();
        }
    }
}
