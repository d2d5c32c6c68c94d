//! Gives a day its compacted form: few large tables, and their cold tables.
//!
//! Owns: the tables that become one, and the record of where each flush went.
//! Does not own: the format (`format::table`), cold tables (`cold_day`).
//!
//! Invariants:
//! * No two flushes of a table have the same identity. That lacks the writer, so a reader would take one of them for both.
//! * A flush keeps its name, its checksum and the order of its events, so destinations continue where they were.

use super::cold_day::{ColdSource, make_cold_day};
use super::day::collect_sites;
use crate::catalog::{DayDivision, DayForm, DayRecord};
use crate::day::DayStart;
use crate::format::table::{FlushId, TableWriter, read_table};
use crate::jobs::files::ObjectError;
use crate::jobs::files::inputs::{SegmentInput, by_schema};
use crate::jobs::{JobContext, JobError};
use crate::store::paths::{DaySegment, ObjectPath};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;
use tidemark_server::work;

/// Tables that are read at once.
const PARALLEL: usize = 4;

/// New tables by the paths of those that they replace.
pub(crate) type ReplacedTables = BTreeMap<String, v1::Segment>;

/// Gives a record the compacted form: merges the tables that have its events, and makes their cold tables.
pub(crate) async fn with_tables(
    context: &JobContext,
    mut record: DayRecord,
    inputs: Vec<SegmentInput>,
) -> Result<DayRecord, JobError> {
    let tables = merge_tables(context, &mut record, &inputs).await?;
    let groups = by_schema(context.loader.open(&tables).await?);
    record.set_sites(collect_sites(&groups, |_| true));
    record.set_division(&DayDivision::new(record.start(), &context.settings.calendars));
    record.value_limit = DayRecord::ALL_VALUES;
    let sources: Vec<ColdSource> = groups.into_iter().map(ColdSource::from_tables).collect();
    record.form =
        DayForm::Compacted { tables, cold: make_cold_day(context, record.start(), &sources).await? };
    Ok(record)
}

/// Merges tables of a day, and notes the new place of each flush in its record. Returns the remaining tables. A table that is too large for any other stays as it is.
async fn merge_tables(
    context: &JobContext,
    record: &mut DayRecord,
    tables: &[SegmentInput],
) -> Result<Vec<v1::Segment>, JobError> {
    // Excerpts must stay apart, or the raw files would have their events twice.
    let (raw, others) = tables.iter().partition(|table| record.is_raw_file(&table.segment));
    // While a table is written, its events are in memory twice.
    let most_events = context.settings.rows_at_once / 2;
    let mut remaining = Vec::new();
    let mut replaced = ReplacedTables::new();
    for group in [groups(raw, most_events), groups(others, most_events)].concat() {
        let segments: Vec<v1::Segment> = group.iter().map(|table| table.segment.clone()).collect();
        if segments.len() == 1 {
            remaining.extend(segments);
            continue;
        }
        let writer = TableWriter::new(group[0].footer.schema(), context.settings.shards);
        let writer = append_tables(context, writer, &segments).await?;
        let merged = put_table(context, record.start(), writer).await?;
        replaced.extend(segments.into_iter().map(|segment| (segment.path, merged.clone())));
        remaining.push(merged);
    }
    replace_tables(record, &replaced);
    Ok(remaining)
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
    let (encoded, _) = work::run_on_own_thread(move || writer.finish(group_rows)).await?;
    let name = DaySegment { day, writer: context.settings.writer.clone(), attempt: context.attempt(), n: 0 };
    let segment = encoded.to_segment(&ObjectPath::DayTable(name).to_string());
    context.segments().put(&segment.path, encoded.bytes).await?;
    Ok(segment)
}
