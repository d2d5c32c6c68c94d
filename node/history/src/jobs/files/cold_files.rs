//! Cold tables as jobs see them: files that are read site by site, and entries that are replaced in the records of their days.

use super::cold_output::{ColdOutput, Division};
use super::segment_store::{ObjectError, SegmentStore};
use crate::catalog::part::is_part;
use crate::catalog::{DayForm, DayRecord, History};
use crate::day::DayStart;
use crate::format::SegmentError;
use crate::format::cold::{ColdFooter, SectionReader, Slice, SliceHead};
use crate::jobs::{JobContext, JobError};
use crate::store::paths::{DaySegment, ObjectPath};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;

/// Size of a request for small sections. The sections of further sites follow them.
const READ_AHEAD_BYTES: u64 = 256 << 10;
/// Footers that are read at once.
const PARALLEL: usize = 8;

/// Cold table whose sites are read in ascending order.
pub(crate) struct ColdFile<'a> {
    store: &'a SegmentStore,
    pub(crate) footer: ColdFooter,
    size_bytes: u64,
    /// Start and bytes of the last request for small sections.
    window: (u64, Bytes),
}

impl<'a> ColdFile<'a> {
    pub(crate) async fn open(store: &'a SegmentStore, segment: &v1::Segment) -> Result<Self, ObjectError> {
        let footer = store.cold_footer(segment).await?;
        Ok(Self { store, footer, size_bytes: segment.size_bytes, window: (0, Bytes::new()) })
    }

    pub(crate) async fn open_all(
        store: &'a SegmentStore,
        segments: &[v1::Segment],
    ) -> Result<Vec<Self>, ObjectError> {
        let files =
            stream::iter(segments.to_vec()).map(|segment| async move { Self::open(store, &segment).await });
        files.buffered(PARALLEL).try_collect().await
    }

    /// Returns the section of a site, if the table has one.
    pub(crate) async fn section(&mut self, site: &str) -> Result<Option<SectionReader>, ObjectError> {
        let Some(position) = self.footer.position(site) else {
            // A merge has hundreds of files open, and is done with most of them.
            if self.footer.sites().next_back() < Some(site) {
                self.window = (0, Bytes::new());
            }
            return Ok(None);
        };
        let range = self.footer.section(position);
        let bytes = if range.end - range.start > READ_AHEAD_BYTES {
            self.store.range(self.footer.path(), range).await?
        } else {
            if range.start < self.window.0 || range.end > self.window.0 + self.window.1.len() as u64 {
                let window = range.start..self.size_bytes.min(range.start + READ_AHEAD_BYTES);
                self.window = (range.start, self.store.range(self.footer.path(), window).await?);
            }
            let (start, bytes) = &self.window;
            bytes.slice((range.start - start) as usize..(range.end - start) as usize)
        };
        Ok(Some(SectionReader::of_bytes(&self.footer, position, bytes)?))
    }

    /// Returns the heads of a site's slices. Fetches only a small section.
    pub(crate) async fn heads(&mut self, site: &str) -> Result<Vec<SliceHead>, ObjectError> {
        let section = match self.footer.position(site).filter(|&position| self.footer.has_index(position)) {
            Some(position) => Some(SectionReader::of_bytes(&self.footer, position, Bytes::new())?),
            None => self.section(site).await?,
        };
        Ok(section.map(|section| section.heads()).unwrap_or_default())
    }
}

pub(crate) fn count_by_site<'a>(files: impl IntoIterator<Item = &'a ColdFile<'a>>) -> BTreeMap<String, u64> {
    let mut by_site = BTreeMap::new();
    for (site, events) in files.into_iter().flat_map(|file| file.footer.events_by_site()) {
        *by_site.entry(site.to_owned()).or_default() += events;
    }
    by_site
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum ColdKind {
    /// Tables of this UTC day. They move into their month when the raw events of `expires_with` expire.
    Day { day: DayStart, expires_with: DayStart },
    /// Tables of a month, up to this day.
    Month { last_day: DayStart },
}

impl ColdKind {
    /// Returns the day in the path of such a table.
    pub(crate) const fn day(self) -> DayStart {
        match self {
            Self::Day { day, .. } | Self::Month { last_day: day } => day,
        }
    }

    /// Returns the kind of a table; `None` if it is no cold table.
    pub(crate) fn of(segment: &v1::Segment) -> Option<Self> {
        match segment.path.parse().ok()? {
            ObjectPath::ColdDay(DaySegment { day, .. }) => Some(Self::Day {
                day,
                expires_with: DayStart::from_unix_seconds(segment.expires_with_day_s)?,
            }),
            ObjectPath::ColdMonth(name) => Some(Self::Month { last_day: name.day }),
            _ => None,
        }
    }
}

/// Stored cold table, with the UTC days that it has events or facts of.
pub(crate) type WrittenCold = (v1::Segment, BTreeSet<DayStart>);

/// Writes a cold table again. `change` returns the new slice, if any, for a site, its section, and the position of the old slice.
pub(crate) async fn rewrite_cold(
    context: &JobContext,
    segment: &v1::Segment,
    mut file: ColdFile<'_>,
    change: impl Fn(&str, &mut SectionReader, usize) -> Result<Option<Slice>, SegmentError>
    + Clone
    + Send
    + 'static,
) -> Result<Vec<WrittenCold>, JobError> {
    let Some(kind) = ColdKind::of(segment) else {
        let what = "it is not the path of a cold table".to_owned();
        return Err(ObjectError::from(SegmentError::Unreadable { path: segment.path.clone(), what }).into());
    };
    let mut output = ColdOutput::new(context, kind);
    let footer = file.footer.clone();
    // A table without an index has all sites, and its copies will count as parts.
    let sites = if is_part(segment) {
        footer.sites().map(str::to_owned).collect()
    } else {
        output.divide(count_by_site([&file]), Division::ForQueries)
    };
    for site in &sites {
        let Some(mut section) = file.section(site).await? else { continue };
        let name = site.clone();
        let change = change.clone();
        let slices = (0..section.heads().len())
            .filter_map(move |position| change(&name, &mut section, position).transpose());
        output.write(footer.schema(), site, slices).await?;
    }
    output.finish().await
}

/// Cold tables, and those that take their place.
pub(crate) struct ColdChange {
    pub(crate) old: Vec<v1::Segment>,
    pub(crate) new: Vec<WrittenCold>,
}

impl ColdChange {
    fn old_paths(&self) -> BTreeSet<&str> {
        self.old.iter().map(|table| table.path.as_str()).collect()
    }

    /// Changes a record if it names one of the old tables.
    pub(crate) fn apply(&self, record: &mut DayRecord) {
        let day = record.start();
        let old = self.old_paths();
        if let DayForm::Compacted { cold, .. } | DayForm::Cold { cold } = &mut record.form
            && cold.extract_if(.., |table| old.contains(table.path.as_str())).count() > 0
        {
            cold.extend(
                self.new.iter().filter(|(_, days)| days.contains(&day)).map(|(table, _)| table.clone()),
            );
        }
    }
}

/// Returns the changed records of all days; `None` if another writer has replaced one of the old tables.
pub(crate) fn with_cold_replaced(history: &History, changes: &[ColdChange]) -> Option<Vec<DayRecord>> {
    let old: BTreeSet<&str> = changes.iter().flat_map(ColdChange::old_paths).collect();
    let mut found = BTreeSet::new();
    let mut records = Vec::new();
    for record in history.all_days().filter_map(|day| day.record()) {
        let named: Vec<&str> = record
            .form
            .cold_tables()
            .iter()
            .map(|table| table.path.as_str())
            .filter(|path| old.contains(path))
            .collect();
        if !named.is_empty() {
            found.extend(named);
            let mut record = record.clone();
            for change in changes {
                change.apply(&mut record);
            }
            records.push(record);
        }
    }
    (found == old).then_some(records)
}
