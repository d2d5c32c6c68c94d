//! Writes files of tables for other engines.
//!
//! [`Layout`](tidemark_history::format::rows::layout) describes the segments, which have more exact types and sketches of their own.

use crate::hll;
use bytes::Bytes;
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::ParquetError;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{Type, TypePtr};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use tidemark_history::format::WriteError;
use tidemark_history::format::parquet::chunk_writer::{ChunkIndex, ChunkWriter, ColumnValues, Values};
use tidemark_history::format::parquet::file::base_properties;
use tidemark_history::format::rows::layout::{ColumnKind, Layout};
use tidemark_history::format::rows::{RowGroupEncoder, format_reasons, slices};
use tidemark_history::format::table::columns::{EventIds, TableColumn, columns_of as raw_columns, values_of};
use tidemark_model::data::blocks::event_table::{EventTable, EventTableBuilder};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_model::data::schema::{Aggregate, Schema};
use tidemark_model::data::time::BucketStart;
use tidemark_model::owner::Settings;
use tidemark_proto::v1;

const GROUP_ROWS: usize = 1 << 17;

/// Type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnType {
    /// Moment, in UTC.
    Time,
    /// UTF-8.
    Text,
    /// Signed integer of 64 bits.
    Long,
    /// Unsigned integer of 64 bits.
    Unsigned,
    /// Bytes.
    Bytes,
}

/// Column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeltaColumn {
    /// Name.
    pub name: String,
    /// Type.
    pub column_type: ColumnType,
}

impl DeltaColumn {
    fn new(name: &str, column_type: ColumnType) -> Self {
        Self { name: name.to_owned(), column_type }
    }

    fn to_parquet(&self) -> Result<TypePtr, ParquetError> {
        let (physical, logical) = match self.column_type {
            ColumnType::Time => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
            ColumnType::Text => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
            ColumnType::Long => (Physical::INT64, None),
            ColumnType::Unsigned => (Physical::INT64, Some(LogicalType::integer(64, false))),
            ColumnType::Bytes => (Physical::BYTE_ARRAY, None),
        };
        let column = Type::primitive_type_builder(&self.name, physical)
            .with_repetition(Repetition::OPTIONAL)
            .with_logical_type(logical)
            .build()?;
        Ok(Arc::new(column))
    }
}

/// Written file.
#[derive(Clone, Debug)]
pub(crate) struct DeltaFile {
    /// Content.
    pub(crate) bytes: Bytes,
    /// Number of rows.
    pub(crate) rows: u64,
    /// Smallest and largest time, in milliseconds since the Unix epoch.
    pub(crate) times: Option<(i64, i64)>,
}

/// Writer of a file, one row group after the other.
struct FileWriter {
    file: SerializedFileWriter<Vec<u8>>,
    chunks: ChunkWriter,
    rows: u64,
    times: Option<(i64, i64)>,
}

impl FileWriter {
    fn new<'a>(columns: impl IntoIterator<Item = &'a DeltaColumn>) -> Result<Self, WriteError> {
        let fields = columns.into_iter().map(DeltaColumn::to_parquet).collect::<Result<Vec<_>, _>>()?;
        let schema = Type::group_type_builder("table").with_fields(fields).build()?;
        let file =
            SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(base_properties().build()))?;
        Ok(Self { file, chunks: ChunkWriter::new()?, rows: 0, times: None })
    }

    /// Adds a row group. The first column has the times.
    fn push<'a>(
        &mut self,
        columns: impl IntoIterator<Item = Result<ColumnValues<'a>, WriteError>>,
    ) -> Result<(), WriteError> {
        let descriptors = self.file.schema_descr().columns().to_vec();
        let mut group = self.file.next_row_group()?;
        for (at, (values, descriptor)) in columns.into_iter().zip(&descriptors).enumerate() {
            let mut values = values?;
            if at == 0 {
                self.rows += values.present.len() as u64;
                self.times = bounds(&values, self.times);
            }
            if matches!(descriptor.logical_type_ref(), Some(LogicalType::Timestamp { .. }))
                && let Values::Integers(times) = &mut values.values
            {
                for time in times.iter_mut() {
                    *time *= 1000;
                }
            }
            let (bytes, close) = self.chunks.write(values, descriptor, ChunkIndex::None)?;
            group.append_column(&bytes, close)?;
        }
        group.close()?;
        Ok(())
    }

    fn finish(mut self) -> Result<DeltaFile, WriteError> {
        self.file.finish()?;
        let bytes = std::mem::take(self.file.inner_mut()).into();
        Ok(DeltaFile { bytes, rows: self.rows, times: self.times })
    }
}

fn bounds(times: &ColumnValues<'_>, initial: Option<(i64, i64)>) -> Option<(i64, i64)> {
    let Values::Integers(times) = &times.values else { return initial };
    times.iter().map(|&time| time as i64).fold(initial, |range, time| match range {
        Some((least, most)) => Some((least.min(time), most.max(time))),
        None => Some((time, time)),
    })
}

#[derive(Clone, Copy)]
enum RowsColumn {
    Period,
    OfSegment(ColumnKind),
    /// Position of a measure.
    Hll(usize),
}

/// Returns the columns of the table `rows`.
pub(crate) fn columns_of_rows(schema: &Schema) -> Vec<DeltaColumn> {
    rows_columns(schema).into_iter().map(|(column, _)| column).collect()
}

fn rows_columns(schema: &Schema) -> Vec<(DeltaColumn, RowsColumn)> {
    let layout = Layout::of(schema);
    let mut taken: HashSet<String> = layout.columns().iter().map(|column| column.name.clone()).collect();
    let mut free = |mut name: String| {
        while !taken.insert(name.clone()) {
            name.push('_');
        }
        name
    };
    let mut columns = Vec::new();
    for column in layout.columns() {
        let column_type = match column.kind {
            ColumnKind::Time => ColumnType::Time,
            ColumnKind::Site | ColumnKind::Url | ColumnKind::Dimension(_) => ColumnType::Text,
            ColumnKind::Integers(_) | ColumnKind::Derived(..) => ColumnType::Long,
            ColumnKind::Sketches(at) => {
                if matches!(schema.measures()[at].aggregate, Aggregate::Unique | Aggregate::Active) {
                    let name = free(format!("{}_hll", column.name));
                    columns.push((DeltaColumn::new(&name, ColumnType::Bytes), RowsColumn::Hll(at)));
                }
                continue;
            }
            ColumnKind::Fact(_) => continue,
        };
        columns.push((DeltaColumn::new(&column.name, column_type), RowsColumn::OfSegment(column.kind)));
        if column.kind == ColumnKind::Time {
            let name = free("period".to_owned());
            columns.push((DeltaColumn::new(&name, ColumnType::Text), RowsColumn::Period));
        }
    }
    columns.sort_by_key(|(column, _)| schema.column_rank(&column.name));
    columns
}

/// Writes rows without facts. `period` is the length of a row.
pub(crate) fn write_rows(rows: &SegmentRows, period: &str) -> Result<DeltaFile, WriteError> {
    let columns = rows_columns(&rows.schema);
    let mut file = FileWriter::new(columns.iter().map(|(column, _)| column))?;
    let period = [period.to_owned()];
    for slice in slices(rows, GROUP_ROWS) {
        let range = slice.rows.clone();
        let encoder = RowGroupEncoder::new(rows, slice);
        file.push(columns.iter().map(|&(_, column)| match column {
            RowsColumn::OfSegment(kind) => encoder.column(kind),
            RowsColumn::Period => Ok(ColumnValues {
                present: vec![true; range.len()],
                values: Values::Texts(&period, vec![0; range.len()]),
            }),
            RowsColumn::Hll(at) => {
                let MeasureColumn::Uniques(sets) = &rows.measures[at] else {
                    return Err(WriteError::Rows("a measure has another type"));
                };
                let mut bytes = Vec::new();
                let mut ends = Vec::with_capacity(range.len());
                for row in range.clone() {
                    hll::encode(sets.get(row).unwrap_or(&Default::default()), &mut bytes);
                    ends.push(bytes.len());
                }
                Ok(ColumnValues { present: vec![true; range.len()], values: Values::Binaries(bytes, ends) })
            }
        }))?;
    }
    file.finish()
}

/// Returns the columns of the table `receipts`.
pub(crate) fn columns_of_receipts() -> Vec<DeltaColumn> {
    use ColumnType::{Long, Text, Time};
    [
        ("time", Time),
        ("period", Text),
        ("site", Text),
        ("events_counted", Long),
        ("events_late", Long),
        ("events_duplicate", Long),
        ("events_rejected", Long),
        ("newest_event", Time),
        ("rejected", Text),
    ]
    .map(|(name, column_type)| DeltaColumn::new(name, column_type))
    .into()
}

/// Writes the facts of sites.
pub(crate) fn write_receipts(
    facts: &BTreeMap<(String, BucketStart), SiteFacts>,
    period: &str,
) -> Result<DeltaFile, WriteError> {
    let mut file = FileWriter::new(&columns_of_receipts())?;
    if facts.is_empty() {
        return file.finish();
    }
    let period = [period.to_owned()];
    let mut sites: Vec<String> = Vec::new();
    let mut site_ids = Vec::with_capacity(facts.len());
    for (site, _) in facts.keys() {
        if sites.last() != Some(site) {
            sites.push(site.clone());
        }
        site_ids.push(sites.len() as u32 - 1);
    }
    let texts =
        |texts, ids| ColumnValues { present: vec![true; facts.len()], values: Values::Texts(texts, ids) };
    let numbers = |numbers: Vec<Option<u64>>| {
        let present = numbers.iter().map(Option::is_some).collect();
        ColumnValues { present, values: Values::Integers(numbers.into_iter().flatten().collect()) }
    };
    let facts_of = |field: fn(&SiteFacts) -> Option<u64>| numbers(facts.values().map(field).collect());
    let mut reasons = Vec::new();
    let mut ends = Vec::new();
    let mut has_reasons = Vec::new();
    for of_site in facts.values() {
        let text = format_reasons(&of_site.rejected);
        has_reasons.push(text.is_some());
        if let Some(text) = text {
            reasons.extend(text.into_bytes());
            ends.push(reasons.len());
        }
    }
    let columns = [
        numbers(facts.keys().map(|(_, bucket)| Some(bucket.time().as_unix_ms() as u64)).collect()),
        texts(&period, vec![0; facts.len()]),
        texts(&sites, site_ids),
        facts_of(|facts| Some(facts.counted)),
        facts_of(|facts| Some(facts.late)),
        facts_of(|facts| Some(facts.duplicate)),
        facts_of(|facts| Some(facts.rejected.values().sum())),
        facts_of(|facts| facts.newest_event_ms.map(|time| time as u64)),
        ColumnValues { present: has_reasons, values: Values::Binaries(reasons, ends) },
    ];
    file.push(columns.into_iter().map(Ok))?;
    file.finish()
}

/// Returns the columns of the table `events`.
pub(crate) fn columns_of_events(schema: &Schema) -> Vec<DeltaColumn> {
    events_columns(schema).into_iter().map(|(column, _)| column).collect()
}

/// Returns the columns of the table `raw`: those of `events`, with visitors as numbers.
pub fn columns_of_raw(schema: &Schema) -> Vec<DeltaColumn> {
    let as_stored = |(column, content): (DeltaColumn, TableColumn)| match content {
        TableColumn::Visitor => DeltaColumn { column_type: ColumnType::Unsigned, ..column },
        _ => column,
    };
    events_columns(schema).into_iter().map(as_stored).collect()
}

fn events_columns(schema: &Schema) -> Vec<(DeltaColumn, TableColumn)> {
    let columns = raw_columns(schema, true).into_iter().filter_map(|(name, column)| {
        let column_type = match column {
            TableColumn::Time => ColumnType::Time,
            TableColumn::Value(_) => ColumnType::Long,
            TableColumn::Salt
            | TableColumn::Producer
            | TableColumn::Shard
            | TableColumn::Seq
            | TableColumn::SealedAt => {
                return None;
            }
            _ => ColumnType::Text,
        };
        Some((DeltaColumn::new(&name, column_type), column))
    });
    let mut columns: Vec<_> = columns.collect();
    columns.sort_by_key(|(column, _)| schema.event_column_rank(&column.name));
    columns
}

/// Writer of a file of the table `events`.
pub(crate) struct EventsWriter {
    file: FileWriter,
    columns: Vec<(DeltaColumn, TableColumn)>,
    /// Events of the next row group.
    events: EventTableBuilder,
    schema: Arc<Schema>,
    settings: Arc<Settings>,
}

impl EventsWriter {
    pub(crate) fn new(schema: &Arc<Schema>, settings: Arc<Settings>) -> Result<Self, WriteError> {
        let columns = events_columns(schema);
        let file = FileWriter::new(columns.iter().map(|(column, _)| column))?;
        Ok(Self {
            file,
            columns,
            events: EventTableBuilder::new(Arc::clone(schema)),
            schema: Arc::clone(schema),
            settings,
        })
    }

    pub(crate) fn push_blocks(&mut self, blocks: &[v1::Block], shards: ShardCount) -> Result<(), WriteError> {
        for (at, block) in blocks.iter().enumerate() {
            self.events
                .push(block, shards)
                .map_err(|error| WriteError::Block { at, what: error.to_string() })?;
            self.write_full_group()?;
        }
        Ok(())
    }

    pub(crate) fn push_table(&mut self, table: EventTable) -> Result<(), WriteError> {
        self.events.push_table(table);
        self.write_full_group()
    }

    fn write_full_group(&mut self) -> Result<(), WriteError> {
        if self.events.len() < GROUP_ROWS {
            return Ok(());
        }
        self.write_group()
    }

    fn write_group(&mut self) -> Result<(), WriteError> {
        let mut table = self.events.take();
        self.settings.correct_events(&mut table, &self.schema);
        push_events(&mut self.file, &table, &self.columns)
    }

    pub(crate) fn finish(mut self) -> Result<DeltaFile, WriteError> {
        self.write_group()?;
        self.file.finish()
    }
}

fn push_events(
    file: &mut FileWriter,
    table: &EventTable,
    columns: &[(DeltaColumn, TableColumn)],
) -> Result<(), WriteError> {
    if table.site.is_empty() {
        return Ok(());
    }
    let ids = EventIds::default();
    let rows: Vec<u32> = (0..table.site.len() as u32).collect();
    file.push(columns.iter().map(|&(_, column)| {
        if column != TableColumn::Visitor {
            return Ok(values_of(table, column, &ids, &rows));
        }
        // As text, like everywhere else: a hash does not fit into a signed integer.
        let hashes = table.visitor.iter().filter(|&&hash| hash != 0);
        let bytes: String = hashes.map(|hash| format!("{hash:016x}")).collect();
        let ends = (1..=bytes.len() / 16).map(|visitor| visitor * 16).collect();
        let present = table.visitor.iter().map(|&hash| hash != 0).collect();
        Ok(ColumnValues { present, values: Values::Binaries(bytes.into_bytes(), ends) })
    }))
}
