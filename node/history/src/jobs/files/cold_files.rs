//! Access to cold tables for batch jobs.
//!
//! Owns: reading sections in order, dividing new slices into files, and naming these in the records of days.
//! Does not own: the format (`cold`), the slices (`cold_day`, `months`, `forget`).

use super::segment_store::{ObjectError, SegmentStore};
use crate::catalog::{DayForm, DayRecord, History};
use crate::day::DayStart;
use crate::format::SegmentError;
use crate::format::cold::{ColdFooter, ColdWriter, Layout, SectionReader, Slice, SliceHead};
use crate::jobs::{JobContext, JobError};
use crate::store::paths::{DaySegment, ObjectPath};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;
use tidemark_server::work;

/// Size of a request for small sections. The sections of further sites follow them.
const READ_AHEAD_BYTES: u64 = 1 << 20;

/// Size of a file, per row that a job may have in memory.
const FILE_BYTES_PER_ROW: u64 = 64;

/// Events of a file, per row that a job may have in memory.
const FILE_EVENTS_PER_ROW: u64 = 8;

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
        let mut files = Vec::new();
        for segment in segments {
            files.push(Self::open(store, segment).await?);
        }
        Ok(files)
    }

    /// Returns the section of a site, if the table has one.
    pub(crate) async fn section(&mut self, site: &str) -> Result<Option<SectionReader>, ObjectError> {
        let Some(position) = self.footer.position(site) else { return Ok(None) };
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

#[derive(Clone, Copy, Debug)]
pub(crate) enum ColdKind {
    /// Tables of this UTC day. They move into their month when the raw events of `expires_with` expire.
    Day { day: DayStart, expires_with: DayStart },
    /// Tables of a month, up to this day.
    Month { last_day: DayStart },
}

impl ColdKind {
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

/// New cold tables of one kind. Each has one schema, and a limited size.
pub(crate) struct ColdOutput<'a> {
    context: &'a JobContext,
    kind: ColdKind,
    attempt: u64,
    writers: Vec<ColdWriter>,
    written: Vec<WrittenCold>,
}

impl<'a> ColdOutput<'a> {
    pub(crate) fn new(context: &'a JobContext, kind: ColdKind) -> Self {
        Self { context, kind, attempt: context.attempt(), writers: Vec::new(), written: Vec::new() }
    }

    /// Adds slices of a site. The iterator runs on another thread, and may do the work of making them.
    pub(crate) async fn write(
        &mut self,
        schema: &Arc<Schema>,
        site: &str,
        mut slices: impl Iterator<Item = Result<Slice, SegmentError>> + Send + 'static,
    ) -> Result<(), JobError> {
        let rows = self.context.settings.rows_at_once;
        let is_full = move |writer: &ColdWriter| {
            writer.memory_bytes() as u64 >= rows * FILE_BYTES_PER_ROW
                || writer.event_count() >= rows * FILE_EVENTS_PER_ROW
        };
        loop {
            let mut writer = self.take_writer(schema, site).await?;
            let site = site.to_owned();
            let fill = move || {
                while !is_full(&writer) {
                    let Some(slice) = slices.next() else { break };
                    writer.push(&site, slice.map_err(ObjectError::from)?)?;
                }
                Ok::<_, JobError>((writer, slices))
            };
            (writer, slices) = work::run_on_own_thread(fill).await?;
            if !is_full(&writer) {
                self.writers.push(writer);
                return Ok(());
            }
            self.store(writer).await?;
        }
    }

    /// Stores the remaining tables, and returns all.
    pub(crate) async fn finish(mut self) -> Result<Vec<WrittenCold>, JobError> {
        for writer in std::mem::take(&mut self.writers) {
            self.store(writer).await?;
        }
        Ok(self.written)
    }

    async fn take_writer(&mut self, schema: &Arc<Schema>, site: &str) -> Result<ColdWriter, JobError> {
        if let Some(position) = self.writers.iter().position(|writer| writer.schema() == schema) {
            let writer = self.writers.swap_remove(position);
            if writer.accepts(site) {
                return Ok(writer);
            }
            self.store(writer).await?;
        }
        let settings = &self.context.settings;
        Ok(ColdWriter::new(schema, settings.shards, Layout::new(settings.may_go_back))?)
    }

    async fn store(&mut self, writer: ColdWriter) -> Result<(), JobError> {
        let (encoded, days) = work::run_on_own_thread(move || writer.finish()).await?;
        if days.is_empty() {
            return Ok(());
        }
        let writer = self.context.settings.writer.clone();
        let name = |day| DaySegment { day, writer, attempt: self.attempt, n: self.written.len() as u32 };
        let (path, expires_with_day_s) = match self.kind {
            ColdKind::Day { day, expires_with } => {
                (ObjectPath::ColdDay(name(day)), expires_with.as_unix_seconds())
            }
            ColdKind::Month { last_day } => (ObjectPath::ColdMonth(name(last_day)), 0),
        };
        let segment = v1::Segment { expires_with_day_s, ..encoded.to_segment(&path.to_string()) };
        self.context.segments().put(&segment.path, encoded.bytes).await?;
        self.written.push((segment, days));
        Ok(())
    }
}

/// Writes a cold table again. `change` returns the new slice for a site, its section, and the position of the old slice.
pub(crate) async fn rewrite_cold(
    context: &JobContext,
    segment: &v1::Segment,
    mut file: ColdFile<'_>,
    change: impl Fn(&str, &mut SectionReader, usize) -> Result<Slice, SegmentError> + Clone + Send + 'static,
) -> Result<Vec<WrittenCold>, JobError> {
    let Some(kind) = ColdKind::of(segment) else {
        let what = "it is not the path of a cold table".to_owned();
        return Err(ObjectError::from(SegmentError::Unreadable { path: segment.path.clone(), what }).into());
    };
    let mut output = ColdOutput::new(context, kind);
    let footer = file.footer.clone();
    for site in footer.sites() {
        let Some(mut section) = file.section(site).await? else { continue };
        let name = site.to_owned();
        let change = change.clone();
        let slices = (0..section.heads().len()).map(move |position| change(&name, &mut section, position));
        output.write(footer.schema(), site, slices).await?;
    }
    output.finish().await
}

/// Returns the records of all days that name one of the `old` tables, with the `new` ones in their place.
pub(crate) fn with_cold_replaced(
    history: &History,
    old: &[v1::Segment],
    new: &[WrittenCold],
) -> Vec<DayRecord> {
    let mut records = Vec::new();
    for record in history.all_days().filter_map(|day| day.record()) {
        if !record.form.cold_tables().iter().any(|segment| old.contains(segment)) {
            continue;
        }
        let day = record.start();
        let mut record = record.clone();
        if let DayForm::Compacted { cold, .. } | DayForm::Cold { cold } = &mut record.form {
            cold.retain(|segment| !old.contains(segment));
            cold.extend(
                new.iter().filter(|(_, days)| days.contains(&day)).map(|(segment, _)| segment.clone()),
            );
        }
        records.push(record);
    }
    records
}
