//! Gives tables their compacted form: the parts of their events, and one table in place of many small ones.
//!
//! Larger tables stay as they were flushed. Most queries read their parts instead.
//!
//! Invariants:
//! * No two flushes of a table have the same identity. That lacks the writer, so a reader would take one of them for both.
//! * A flush keeps its name, its checksum and the order of its events, so destinations continue where they were.

use super::cold_day::make_cold_day;
use super::day::collect_sites;
use crate::catalog::{DayDivision, DayForm, DayRecord};
use crate::day::DayStart;
use crate::format::table::{FlushId, TableWriter, read_table};
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_output::Division;
use crate::jobs::files::inputs::{SegmentInput, by_schema};
use crate::jobs::{JobContext, JobError};
use crate::store::paths::{DaySegment, ObjectPath};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;
use tidemark_server::work;

/// Tables that are read at once.
const PARALLEL: usize = 4;
/// Events below which a table is merged with others. Its footer and dictionaries outweigh them.
const SMALL_TABLE_EVENTS: u64 = 16_384;

/// New tables by the paths of those that they replace.
pub(crate) type ReplacedTables = BTreeMap<String, v1::Segment>;

/// Tables with their parts, before a record names them.
#[derive(Default)]
pub(crate) struct Runs {
    tables: Vec<v1::Segment>,
    replaced: ReplacedTables,
    parts: Vec<v1::Segment>,
    sites: BTreeSet<String>,
}

impl Runs {
    /// Writes a run for as many of these tables as fit into memory, and so on. `record` names their flushes.
    pub(crate) async fn write(
        context: &JobContext,
        record: &DayRecord,
        tables: Vec<v1::Segment>,
    ) -> Result<Self, JobError> {
        let mut runs = Self::default();
        let mut rest = tables.as_slice();
        while !rest.is_empty() {
            let (run, later) = rest.split_at(run_length(rest, context.settings.merged_events));
            rest = later;
            let division = if run.len() == tables.len() { Division::ForQueries } else { Division::ForMerge };
            let groups = by_schema(runs.merge_small_tables(context, record, run).await?);
            runs.sites.extend(collect_sites(&groups, |_| true));
            runs.parts.extend(make_cold_day(context, record.start(), &groups, division).await?);
        }
        Ok(runs)
    }

    /// Returns the compacted form of a record, with these tables beside those that it has.
    pub(crate) fn add_to(&self, context: &JobContext, mut record: DayRecord) -> DayRecord {
        if record.form.cold_tables().is_empty() {
            record.set_sites(self.sites.clone());
        } else {
            record.add_sites(self.sites.clone());
        }
        record.set_division(&DayDivision::new(record.start(), &context.settings.calendars));
        replace_tables(&mut record, &self.replaced);
        record.form = DayForm::Compacted {
            tables: [record.form.five_minutes(), &self.tables].concat(),
            cold: [record.form.cold_tables(), &self.parts].concat(),
        };
        record
    }

    /// Returns the tables that remain.
    async fn merge_small_tables(
        &mut self,
        context: &JobContext,
        record: &DayRecord,
        tables: &[v1::Segment],
    ) -> Result<Vec<SegmentInput>, JobError> {
        let inputs = context.loader.open(tables).await?;
        let (small, mut remaining): (Vec<_>, Vec<_>) =
            inputs.into_iter().partition(|table| table.segment.rows < SMALL_TABLE_EVENTS);
        // Excerpts must stay apart, or the raw files would have their events twice.
        let (raw, others) = small.iter().partition(|table| record.is_raw_file(&table.segment));
        // While a table is written, its events are in memory twice.
        let most_events = context.settings.merged_events / 2;
        for group in [groups(raw, most_events), groups(others, most_events)].concat() {
            if let [only] = group[..] {
                remaining.push(only.clone());
                continue;
            }
            let segments: Vec<v1::Segment> = group.iter().map(|table| table.segment.clone()).collect();
            let writer = TableWriter::new(group[0].footer.schema(), context.settings.shards);
            let merged =
                put_table(context, record.start(), append_tables(context, writer, &segments).await?).await?;
            self.replaced.extend(segments.into_iter().map(|segment| (segment.path, merged.clone())));
            remaining.extend(context.loader.open(&[merged]).await?);
        }
        self.tables.extend(remaining.iter().map(|table| table.segment.clone()));
        Ok(remaining)
    }
}

/// Returns the number of tables in the next run. Runs have similar sizes: a short last one would stay apart, like one of late events.
fn run_length(tables: &[v1::Segment], most_events: u64) -> usize {
    let all: u64 = tables.iter().map(|table| table.rows).sum();
    let share = all / all.div_ceil(most_events).max(1);
    let mut events = 0;
    let fitting = tables.iter().take_while(|table| {
        let is_short = events < share || table.rows == 0;
        events += table.rows;
        is_short && events <= most_events
    });
    fitting.count().max(1)
}

/// Returns the compacted form of a record with only these tables, and new parts for all of them.
pub(crate) async fn with_tables(
    context: &JobContext,
    mut record: DayRecord,
    tables: Vec<v1::Segment>,
) -> Result<DayRecord, JobError> {
    record.form = DayForm::Commits;
    Ok(Runs::write(context, &record, tables).await?.add_to(context, record))
}

/// Names the new tables in the record of a day, in place of the old ones.
pub(crate) fn replace_tables(record: &mut DayRecord, replaced: &ReplacedTables) {
    record.map_raw_events(|raw| {
        Some(replaced.get(&raw.path).map_or_else(|| raw.clone(), |table| moved_flush(raw, table)))
    });
    record.form.map_segments(|segment| Some(replaced.get(&segment.path).unwrap_or(segment).clone()));
}

/// Returns the entry of a flush whose events have moved into another table.
pub(crate) fn moved_flush(raw: &v1::Segment, table: &v1::Segment) -> v1::Segment {
    let flushed_as = if raw.flushed_as.is_empty() { &raw.path } else { &raw.flushed_as };
    v1::Segment { flushed_as: flushed_as.clone(), ..table.clone() }
}

/// Tables that become one.
struct MergeGroup<'a> {
    tables: Vec<&'a SegmentInput>,
    events: u64,
    flushes: BTreeSet<FlushId>,
}

/// Divides tables into groups with one schema, distinct flushes and at most `most_events` events, or a single table.
fn groups(tables: Vec<&SegmentInput>, most_events: u64) -> Vec<Vec<&SegmentInput>> {
    let mut groups: Vec<MergeGroup<'_>> = Vec::new();
    for table in tables {
        let events = table.segment.rows;
        let flushes: BTreeSet<FlushId> = table.footer.flushes().collect();
        let compatible = groups.iter_mut().rfind(|group| {
            group.tables[0].footer.schema() == table.footer.schema() && group.flushes.is_disjoint(&flushes)
        });
        match compatible.filter(|group| group.events + events <= most_events) {
            Some(group) => {
                group.tables.push(table);
                group.events += events;
                group.flushes.extend(flushes);
            }
            None => groups.push(MergeGroup { tables: vec![table], events, flushes }),
        }
    }
    groups.into_iter().map(|group| group.tables).collect()
}

async fn append_tables(
    context: &JobContext,
    mut writer: TableWriter,
    tables: &[v1::Segment],
) -> Result<TableWriter, ObjectError> {
    writer.reserve(tables.iter().map(|table| table.rows as usize).sum());
    let store = context.segments();
    let reads = stream::iter(tables.to_vec())
        .map(|table| async move { store.get(&table.path).await.map(|bytes| (table, bytes)) });
    // A thread costs more than decoding a small table, so one thread gets all files. They are much smaller than their events in the writer.
    let files: Vec<_> = reads.buffered(PARALLEL).try_collect().await?;
    work::run_on_own_thread(move || {
        for (table, bytes) in files {
            writer.append(read_table(&table, &bytes)?);
        }
        Ok(writer)
    })
    .await
}

/// Writes a table of a day, and stores it under a unique name.
pub(crate) async fn put_table(
    context: &JobContext,
    day: DayStart,
    writer: TableWriter,
) -> Result<v1::Segment, JobError> {
    let group_rows = context.settings.group_rows;
    let flushes = writer.flushes();
    let (encoded, _) = work::run_on_own_thread(move || writer.finish(group_rows)).await?;
    let name = DaySegment { day, writer: context.settings.writer.clone(), attempt: context.attempt(), n: 0 };
    let [first_bucket_s, last_bucket_s] = [flushes.first(), flushes.last()]
        .map(|flush| flush.map_or(0, |(bucket, _)| bucket.as_unix_seconds()));
    let segment = v1::Segment {
        first_bucket_s,
        last_bucket_s,
        ..encoded.to_segment(&ObjectPath::DayTable(name).to_string())
    };
    context.segments().put(&segment.path, encoded.bytes).await?;
    Ok(segment)
}
