//! Record of a day: the part of a replacement that describes it, decoded.
//!
//! Invariant: a bucket keeps all of its raw events, or none. A part of them would give wrong numbers.

use super::division::DayDivision;
use super::form::DayForm;
use crate::catalog::commit::listed_sites;
use crate::day::DayStart;
use crate::format::STORE_FORMAT;
use crate::format::table::is_table;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Format of a record that states neither a format nor a limit on values.
pub(crate) const FORMAT_WITHOUT_LIMIT: u32 = 3;
/// Format of a record whose cold tables may have values as `(other)`.
const FORMAT_WITH_LIMIT: u32 = 5;
/// Newest format that its records do not state.
pub(crate) const LAST_UNNUMBERED_FORMAT: u32 = 6;

/// Replaced commits of a bucket.
#[derive(Clone, Debug, PartialEq)]
struct ReplacedBucket {
    /// Number of the last one.
    through: u64,
    /// Table of each, by number. Empty after their retention.
    raw: Vec<v1::Segment>,
    /// Time of the newest one; 0 if it is unknown.
    committed_at_ms: i64,
}

/// Segments that have replaced the commits of a day. Jobs change a copy, and write it as the next replacement.
#[derive(Clone, Debug, PartialEq)]
pub struct DayRecord {
    start: DayStart,
    pub(crate) form: DayForm,
    pub(crate) coverage: Option<v1::Segment>,
    /// Sites with events; `None` if they are unknown, or too many.
    sites: Option<Vec<String>>,
    /// Oldest format among its segments.
    pub(crate) format: u32,
    buckets: BTreeMap<BucketStart, ReplacedBucket>,
    /// Ascending.
    expired: Vec<BucketStart>,
    local_midnights: Vec<v1::LocalMidnights>,
}

impl DayRecord {
    /// Creates a record that replaces nothing yet.
    pub(crate) const fn new(start: DayStart) -> Self {
        Self {
            start,
            form: DayForm::Commits,
            coverage: None,
            sites: None,
            format: STORE_FORMAT,
            buckets: BTreeMap::new(),
            expired: Vec::new(),
            local_midnights: Vec::new(),
        }
    }

    /// Decodes a message; `None` if no day or bucket starts at one of its times.
    pub fn decode(message: v1::ReplacedDay) -> Option<Self> {
        let format = stored_format(&message);
        let form = DayForm::decode(message.five_minutes, message.days, message.cold);
        // That format has no mark for late events of an expired day. Only such a day has tables and lacks raw events.
        let lacks_marks = format == FORMAT_WITHOUT_LIMIT && matches!(form, DayForm::Compacted { .. });
        let mut buckets = BTreeMap::new();
        let mut expired = Vec::new();
        for v1::ReplacedBucket { bucket_start_s, through, raw, committed_at_ms } in message.buckets {
            let bucket = BucketStart::from_unix_seconds(bucket_start_s)?;
            let is_marked = message.expired_bucket_start_s.contains(&bucket_start_s);
            if form == DayForm::Expired || is_marked || lacks_marks && raw.is_empty() {
                expired.push(bucket);
            }
            buckets.insert(bucket, ReplacedBucket { through, raw, committed_at_ms });
        }
        expired.sort_unstable();
        Some(Self {
            start: DayStart::from_unix_seconds(message.day_start_s)?,
            form,
            coverage: message.coverage,
            sites: (!message.sites.is_empty()).then_some(message.sites),
            format,
            buckets,
            expired,
            local_midnights: message.local_midnights,
        })
    }

    /// Encodes the record for the store, or for another region.
    pub fn encode(&self) -> v1::ReplacedDay {
        assert!(self.form != DayForm::Commits, "a record without segments would expire its day");
        let buckets = self.buckets.iter().map(|(start, bucket)| v1::ReplacedBucket {
            bucket_start_s: start.as_unix_seconds(),
            through: bucket.through,
            raw: bucket.raw.clone(),
            committed_at_ms: bucket.committed_at_ms,
        });
        // An expired day needs no marks.
        let marked = self.expired.iter().filter(|_| self.form != DayForm::Expired);
        v1::ReplacedDay {
            day_start_s: self.start.as_unix_seconds(),
            buckets: buckets.collect(),
            five_minutes: self.form.five_minutes().to_vec(),
            days: self.form.day_rows().to_vec(),
            cold: self.form.cold_tables().to_vec(),
            coverage: self.coverage.clone(),
            local_midnights: self.local_midnights.clone(),
            sites: self.sites.clone().unwrap_or_default(),
            expired_bucket_start_s: marked.map(|bucket| bucket.as_unix_seconds()).collect(),
            dimension_values: 0,
            format: self.format,
        }
    }

    /// Returns the day.
    pub const fn start(&self) -> DayStart {
        self.start
    }

    /// Returns the object with the blocks that the replaced commits cover.
    pub const fn coverage(&self) -> Option<&v1::Segment> {
        self.coverage.as_ref()
    }

    /// Returns the sites with events; `None` if only the footers of the segments have them.
    pub fn sites(&self) -> Option<&[String]> {
        self.sites.as_deref()
    }

    pub(crate) fn set_sites(&mut self, sites: BTreeSet<String>) {
        self.sites = Some(listed_sites(sites)).filter(|listed| !listed.is_empty());
    }

    /// Adds sites, unless the earlier ones are unknown.
    pub(crate) fn add_sites(&mut self, mut sites: BTreeSet<String>) {
        if let Some(earlier) = self.sites.take() {
            sites.extend(earlier);
            self.set_sites(sites);
        }
    }

    /// Returns the local midnights that the sites had when the day was compacted.
    pub(crate) fn division(&self) -> DayDivision {
        DayDivision::decode(self.start, &self.local_midnights)
    }

    pub(crate) fn set_division(&mut self, division: &DayDivision) {
        self.local_midnights = division.encode();
    }

    /// Returns the time zones of that division. Leaves out those that this machine does not know.
    pub(crate) fn calendars(&self) -> SiteCalendars {
        let mut timezones = Vec::new();
        for entry in &self.local_midnights {
            let Ok(timezone) = entry.timezone.parse() else { continue };
            timezones.extend(entry.sites.iter().cloned().zip(std::iter::repeat(timezone)));
        }
        SiteCalendars::new(timezones, [])
    }

    /// Returns the buckets with replaced commits, ascending.
    pub fn buckets(&self) -> impl DoubleEndedIterator<Item = BucketStart> + ExactSizeIterator + '_ {
        self.buckets.keys().copied()
    }

    /// Returns the highest replaced commit of the bucket; 0 if none is replaced.
    pub fn through(&self, bucket: BucketStart) -> u64 {
        self.buckets.get(&bucket).map_or(0, |bucket| bucket.through)
    }

    /// Returns the time of the bucket's newest replaced commit, if it is known.
    pub fn committed_at_ms(&self, bucket: BucketStart) -> Option<i64> {
        self.buckets.get(&bucket).map(|bucket| bucket.committed_at_ms).filter(|&time| time != 0)
    }

    /// Replaces the commits of a bucket up to `through`. `raw` has the events of all of them, if these are kept.
    pub(crate) fn replace_commits(
        &mut self,
        bucket: BucketStart,
        through: u64,
        raw: Option<Vec<v1::Segment>>,
        committed_at_ms: Option<i64>,
    ) {
        let committed_at_ms = committed_at_ms.max(self.committed_at_ms(bucket)).unwrap_or(0);
        self.buckets
            .insert(bucket, ReplacedBucket { through, raw: raw.unwrap_or_default(), committed_at_ms });
    }

    pub(super) fn expired_buckets(&self) -> &[BucketStart] {
        &self.expired
    }

    /// Returns the table of each replaced commit of a bucket, by number; `None` if they are no longer kept.
    pub fn raw_events(&self, bucket: BucketStart) -> Option<&[v1::Segment]> {
        match self.buckets.get(&bucket) {
            None => Some(&[]),
            Some(bucket) if bucket.raw.is_empty() => None,
            Some(bucket) => Some(&bucket.raw),
        }
    }

    /// Returns true if there are replaced buckets, and each has its raw events.
    pub(crate) fn has_all_raw_events(&self) -> bool {
        !self.buckets.is_empty() && self.buckets.values().all(|bucket| !bucket.raw.is_empty())
    }

    /// Returns the tables with the raw events of the buckets, each once.
    pub(crate) fn raw_files(&self) -> Vec<v1::Segment> {
        distinct_files(self.flushes())
    }

    /// Returns all segments with single events, each once. Besides the raw files, these are excerpts, and the late events of buckets whose earlier ones have expired.
    pub(crate) fn event_files(&self) -> Vec<v1::Segment> {
        let tables = self.form.five_minutes().iter().filter(|segment| is_table(segment));
        distinct_files(self.flushes().chain(tables))
    }

    /// Returns true if a segment is among the [raw files](Self::raw_files).
    pub(crate) fn is_raw_file(&self, segment: &v1::Segment) -> bool {
        self.flushes().any(|raw| raw.path == segment.path)
    }

    /// Returns true if queries read [excerpts](crate::jobs::rebuild) in the place of some raw files.
    pub(crate) fn has_excerpts(&self) -> bool {
        let DayForm::Compacted { tables, .. } = &self.form else { return false };
        self.flushes().any(|raw| tables.iter().all(|table| table.path != raw.path))
    }

    /// Puts other segments in the place of the raw events of flushes. `None` drops a flush.
    pub(crate) fn map_raw_events(&mut self, mut map: impl FnMut(&v1::Segment) -> Option<v1::Segment>) {
        for bucket in self.buckets.values_mut() {
            bucket.raw = bucket.raw.iter().filter_map(&mut map).collect();
        }
    }

    /// Drops the raw events. A compacted day becomes cold.
    pub(crate) fn drop_raw_events(&mut self) {
        self.map_raw_events(|_| None);
        if let DayForm::Compacted { cold, .. } = &mut self.form {
            self.form = DayForm::Cold { cold: std::mem::take(cold) };
        }
    }

    /// Drops all events. The commits stay replaced, so that a late copy of one never counts again.
    pub(crate) fn expire(&mut self, empty_coverage: v1::Segment) {
        self.drop_raw_events();
        self.form = DayForm::Expired;
        self.sites = None;
        self.expired = self.buckets().collect();
        self.coverage = Some(empty_coverage);
    }

    /// Returns all segments that the record names. A table occurs once more for each of its flushes.
    pub fn segments(&self) -> impl Iterator<Item = &v1::Segment> {
        let queried =
            self.form.five_minutes().iter().chain(self.form.day_rows()).chain(self.form.cold_tables());
        self.flushes().chain(queried).chain(&self.coverage)
    }

    fn flushes(&self) -> impl Iterator<Item = &v1::Segment> {
        self.buckets.values().flat_map(|bucket| &bucket.raw)
    }
}

const fn stored_format(message: &v1::ReplacedDay) -> u32 {
    match (message.format, message.dimension_values) {
        (0, 0) => FORMAT_WITHOUT_LIMIT,
        (0, u32::MAX) => LAST_UNNUMBERED_FORMAT,
        (0, _) => FORMAT_WITH_LIMIT,
        (format, _) => format,
    }
}

/// Returns each file once, by path. The flushes of a compacted day share tables.
pub(super) fn distinct_files<'a>(segments: impl Iterator<Item = &'a v1::Segment>) -> Vec<v1::Segment> {
    let by_path: BTreeMap<&str, &v1::Segment> =
        segments.map(|segment| (segment.path.as_str(), segment)).collect();
    by_path
        .into_values()
        .map(|segment| v1::Segment { flushed_as: String::new(), ..segment.clone() })
        .collect()
}
