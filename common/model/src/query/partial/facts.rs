//! Facts that travel with the rows of a partial.

use super::Gaps;
use crate::data::frames::frame::MAX_MISSED_NAMES;
use crate::data::web::canonical::site_name;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1::Cause;

/// Most gaps of history that an answer lists. Further ones only make it partial.
pub const MAX_GAPS: usize = 16;

/// Facts about the events and frames of a partial.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartialFacts {
    /// Time of the newest event, in milliseconds since the Unix epoch.
    pub newest_event_ms: Option<i64>,
    /// Frames read from memory: one bucket of one shard each.
    pub rollups_from_memory: u64,
    /// Frames read from segments: one bucket or day of one segment each.
    pub rollups_from_history: u64,
    /// Parts of history that could not be read, at most [`MAX_GAPS`].
    pub gaps: Gaps,
    /// True if another owner of the shards may be able to read some of the gaps.
    pub ask_another_owner: bool,
    /// Events that were sealed after their bucket had closed. They are counted.
    pub late: u64,
    /// Rejected events. They are not counted.
    pub rejected: u64,
    /// Dimensions of which stored files have some values only as `(other)`.
    pub capped: BTreeSet<String>,
    /// Some names of dimensions and values that events have and the schema lacks.
    pub missed_names: BTreeSet<String>,
    /// Scanned rows, as a measure of cost. The totals of a table count as one row.
    pub rows_scanned: u64,
    /// Time zones of stored days that are not days of the query's zone, each with the end of its last day, in seconds since the Unix epoch.
    pub other_days: BTreeMap<String, u32>,
    /// Tables that answered for compacted days.
    pub from_tables: BTreeSet<String>,
    /// Digest of the parts of history that all nodes must see in the same form: totals without shards, and anonymous visitors.
    pub history_digest: u64,
    /// Spellings of the sites that were read, as bits: 1 for names, 2 for names with `www.`, both for any other.
    pub spellings: u32,
}

impl PartialFacts {
    /// Notes that rows of a site were read, which are stored under this spelling.
    pub(crate) fn note_spelling(&mut self, site: &str) {
        let name = site_name(site);
        self.spellings |= match site.strip_suffix(&*name) {
            Some("") => 1,
            Some("www.") => 2,
            _ => 3,
        };
    }

    /// Returns true if these parts may have a site in several spellings. Each spelling has its URLs in other shards.
    pub fn have_several_spellings<'a>(parts: impl Iterator<Item = &'a Self>) -> bool {
        parts.fold(0, |spellings, part| spellings | part.spellings).count_ones() > 1
    }

    /// Notes a day whose rows follow another time zone than the query.
    pub fn note_other_day(&mut self, timezone: &str, end_s: u32) {
        let until = self.other_days.entry(timezone.to_owned()).or_default();
        *until = end_s.max(*until);
    }

    /// Adds names of dimensions and values that events have and the schema lacks. The first ones in alphabetical order stay.
    pub(crate) fn note_missed_names(&mut self, names: &BTreeSet<String>) {
        self.missed_names.extend(names.iter().cloned());
        while self.missed_names.len() > MAX_MISSED_NAMES {
            self.missed_names.pop_last();
        }
    }

    /// Adds a part of history that could not be read, with its cause.
    pub fn note_gap_with(&mut self, cause: Cause, text: String) {
        if self.gaps.len() < MAX_GAPS {
            self.gaps.note(cause, text);
        }
    }

    /// Adds gaps with their causes.
    pub fn note_gaps(&mut self, gaps: &Gaps) {
        for (cause, text) in gaps.iter() {
            self.note_gap_with(cause, text.to_owned());
        }
    }

    /// Adds a part that this node cannot read. Another owner may be able to: its store answers, or its memory has the part.
    pub fn note_unreadable(&mut self, gap: String) {
        self.note_gap_with(Cause::Unavailable, gap);
        self.ask_another_owner = true;
    }

    /// Adds the gaps and the tables of another pass over the same data.
    pub fn merge_gaps(&mut self, other: Self) {
        self.note_gaps(&other.gaps);
        self.from_tables.extend(other.from_tables);
        self.ask_another_owner |= other.ask_another_owner;
    }

    /// Adds the facts of another part.
    pub fn merge(&mut self, other: &Self) {
        self.from_tables.extend(other.from_tables.iter().cloned());
        self.spellings |= other.spellings;
        self.history_digest = self.history_digest.wrapping_add(other.history_digest);
        self.newest_event_ms = self.newest_event_ms.max(other.newest_event_ms);
        self.rollups_from_memory += other.rollups_from_memory;
        self.rollups_from_history += other.rollups_from_history;
        self.note_gaps(&other.gaps);
        self.ask_another_owner |= other.ask_another_owner;
        self.late += other.late;
        self.rejected += other.rejected;
        self.capped.extend(other.capped.iter().cloned());
        self.note_missed_names(&other.missed_names);
        self.rows_scanned = self.rows_scanned.saturating_add(other.rows_scanned);
        for (timezone, &end_s) in &other.other_days {
            self.note_other_day(timezone, end_s);
        }
    }
}
