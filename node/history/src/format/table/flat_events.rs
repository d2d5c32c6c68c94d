//! Events as the rows of a file have them, each with the identity of its block.

use super::columns::{TableColumn, TableColumns};
use crate::format::FormatError;
use crate::format::parquet::column::{read_integers, read_texts};
use crate::format::parquet::file::chunk_of;
use crate::format::parquet::page::Unpacker;
use bytes::Bytes;
use parquet::basic::Type as Physical;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use parquet::file::statistics::Statistics;
use std::ops::Range;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::event_table::{EventTable, TableBlock};
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::schema::Schema;

/// Rows of one or more row groups. Integers have the form of [`TableColumn::in_memory`].
#[derive(Default)]
pub(crate) struct FlatEvents {
    /// The events, without blocks.
    table: EventTable,
    /// Takes the place of the table's texts if identities are read, which need one id for each text.
    texts: Dictionary,
    /// Ids in `texts`.
    pub(crate) producers: Vec<u32>,
    pub(crate) shards: Vec<u64>,
    pub(crate) seqs: Vec<u64>,
    sealed: Vec<u64>,
    /// Empty unless the file is a table, as is `origins`.
    pub(crate) positions: Vec<u64>,
    pub(crate) origins: Vec<u64>,
    skips_identities: bool,
    /// Rows that a column gets room for at once.
    room: usize,
}

impl FlatEvents {
    pub(crate) fn new(schema: &Schema) -> Self {
        let mut flat = Self::default();
        flat.texts.intern("");
        flat.table.dimensions.resize(schema.dimensions().len(), Vec::new());
        flat.table.values.resize(schema.values().len(), Vec::new());
        flat
    }

    /// Creates rows whose blocks and positions are not read. Only [`into_table`](Self::into_table) can use them, and equal texts
    /// can have different ids.
    pub(super) fn without_identities(schema: &Schema) -> Self {
        let mut flat = Self { skips_identities: true, ..Self::new(schema) };
        flat.table.texts.push(String::new());
        flat
    }

    pub(crate) fn len(&self) -> usize {
        self.table.time_ms.len()
    }

    /// Adds all rows of a file. `rows` is their number in its commit.
    pub(super) fn read_file(
        &mut self,
        metadata: &ParquetMetaData,
        rows: u64,
        columns: &TableColumns,
        body: &Bytes,
    ) -> Result<(), FormatError> {
        // A damaged record can have any number, so there is room for at most one row in each byte.
        self.room = rows.min(body.len() as u64) as usize;
        metadata.row_groups().iter().try_for_each(|group| self.read_all(group, columns, body))
    }

    /// Adds all rows of a row group.
    pub(crate) fn read_all(
        &mut self,
        group: &RowGroupMetaData,
        columns: &TableColumns,
        body: &Bytes,
    ) -> Result<(), FormatError> {
        let all = 0..u32::try_from(group.num_rows()).map_err(|_| "a row group has too many rows")?;
        if all.is_empty() { Ok(()) } else { self.read(group, columns, body, &[all]) }
    }

    /// Adds the wanted rows of a row group.
    pub(crate) fn read(
        &mut self,
        group: &RowGroupMetaData,
        columns: &TableColumns,
        body: &Bytes,
        wanted: &[Range<u32>],
    ) -> Result<(), FormatError> {
        let unpacker = Unpacker::shared()?;
        let before = self.len();
        let end = before + wanted.iter().map(Range::len).sum::<usize>();
        for (at, &(_, column)) in columns.iter().enumerate() {
            let may_be_empty = matches!(column, TableColumn::Dimension(_) | TableColumn::Value(_));
            if (may_be_empty && has_only_nulls(group, at)) || (self.skips_identities && column.is_identity())
            {
                continue;
            }
            let chunk = chunk_of(group, at, body, &unpacker)?;
            let rows_read = if column.types().0 == Physical::BYTE_ARRAY {
                let ids = if self.skips_identities {
                    read_texts(&chunk, wanted, &mut self.table.texts, 0)?
                } else {
                    read_texts(&chunk, wanted, &mut self.texts, 0)?
                };
                self.add_texts(column, ids, before)
            } else {
                // The times come first. Their number is proven, unlike the one that the footer declares.
                let mut values = Vec::with_capacity(self.len() - before);
                read_integers(&chunk, column.width(), wanted, |value| values.push(column.in_memory(value)))?;
                self.add_numbers(column, values, before)
            };
            if before + rows_read != end {
                return Err("its columns have different lengths".into());
            }
        }
        let table = &mut self.table;
        table.properties.resize(end, 0);
        for column in table.dimensions.iter_mut().filter(|column| !column.is_empty()) {
            column.resize(end, 0);
        }
        for column in table.values.iter_mut().filter(|column| !column.is_empty()) {
            column.resize(end, 0);
        }
        Ok(())
    }

    /// Appends texts after `before` rows. Returns their number.
    fn add_texts(&mut self, column: TableColumn, ids: Vec<u32>, before: usize) -> usize {
        let table = &mut self.table;
        let all = match column {
            TableColumn::Site => &mut table.site,
            TableColumn::Url => &mut table.url,
            TableColumn::Kind => &mut table.kind,
            TableColumn::Dimension(_) if ids.iter().all(|&id| id == 0) => return ids.len(),
            TableColumn::Dimension(at) => &mut table.dimensions[at],
            TableColumn::More => &mut table.more,
            TableColumn::Properties => &mut table.properties,
            _ => &mut self.producers,
        };
        append(all, before, self.room, ids)
    }

    /// Appends numbers after `before` rows. Returns their number.
    fn add_numbers(&mut self, column: TableColumn, values: Vec<u64>, before: usize) -> usize {
        let table = &mut self.table;
        let all = match column {
            TableColumn::Time => {
                table.time_ms.reserve(self.room.saturating_sub(before));
                table.time_ms.extend(values.iter().map(|&time| time as i64));
                return values.len();
            }
            TableColumn::Visitor => &mut table.visitor,
            TableColumn::Value(_) if values.iter().all(|&value| value == 0) => return values.len(),
            TableColumn::Value(at) => &mut table.values[at],
            TableColumn::Salt => &mut table.salt,
            TableColumn::Shard => &mut self.shards,
            TableColumn::Seq => &mut self.seqs,
            TableColumn::Position => &mut self.positions,
            TableColumn::Origin => &mut self.origins,
            _ => &mut self.sealed,
        };
        append(all, before, self.room, values)
    }

    /// Returns the block of a row, without events.
    pub(crate) fn block_of(&self, row: usize) -> Result<TableBlock, FormatError> {
        Ok(TableBlock {
            producer: parse_producer(self.texts.get(self.producers[row]))?,
            shard: self.shards[row] as u32,
            seq: self.seqs[row],
            sealed_at_ms: self.sealed[row] as i64,
            events: 0,
            rejected: Vec::new(),
        })
    }

    /// Returns the events without blocks.
    pub(crate) fn into_table(self) -> EventTable {
        if self.skips_identities {
            return self.table;
        }
        EventTable { texts: self.texts.iter().map(str::to_owned).collect(), ..self.table }
    }

    /// Returns the events. Consecutive rows with the same identity make a block.
    pub(crate) fn into_blocks(self) -> Result<EventTable, FormatError> {
        let identity = |row: usize| (self.producers[row], self.shards[row], self.seqs[row], self.sealed[row]);
        let mut blocks: Vec<TableBlock> = Vec::new();
        for row in 0..self.len() {
            match blocks.last_mut() {
                Some(block) if identity(row - 1) == identity(row) => block.events += 1,
                _ => blocks.push(TableBlock { events: 1, ..self.block_of(row)? }),
            }
        }
        Ok(EventTable { blocks, ..self.into_table() })
    }
}

fn has_only_nulls(group: &RowGroupMetaData, column: usize) -> bool {
    let nulls = group.column(column).statistics().and_then(Statistics::null_count_opt);
    nulls == Some(group.num_rows() as u64)
}

/// Appends values after `before` rows. Returns their number.
fn append<T: Copy + Default>(column: &mut Vec<T>, before: usize, room: usize, values: Vec<T>) -> usize {
    if before == 0 && values.len() >= room {
        *column = values;
    } else {
        column.reserve(room.saturating_sub(column.len()));
        column.resize(before, T::default());
        column.extend(values);
    }
    column.len() - before
}

pub(crate) fn parse_producer(text: &str) -> Result<ProducerId, FormatError> {
    let number = u128::from_str_radix(text, 16).map_err(|_| "a producer is not a hexadecimal number")?;
    Ok(ProducerId::from_u128(number))
}
