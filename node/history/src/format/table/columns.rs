//! Columns of a table.
//!
//! | column | type | |
//! | --- | --- | --- |
//! | `time` | timestamp, ms, UTC | |
//! | `site`, `url` | text | |
//! | `kind` | text | never NULL, although the type allows it; a view has `view` |
//! | `visitor` | unsigned | hash of the visitor |
//! | one per dimension of the schema | text | |
//! | one per value of the schema | unsigned | |
//! | `more` | text | dimensions and values that the schema lacks, as JSON |
//! | `properties` | text | JSON of the sender; only if an event of the segment has some |
//! | `salt` | integer | number of the part of a URL with a large share of all events |
//! | `producer`, `shard`, `seq` | text, integer, unsigned | identity of the event's block |
//! | `sealed_at` | timestamp, ms, UTC | time at which the block was sealed |
//! | `position` | integer | position of the event in its block, which makes its id. NULL: the event was forgotten |
//! | `origin` | integer | number of the flush that committed the event, within this table |
//!
//! NULL means "not set". Dimensions keep their names. If another column has the same name as one before it, it gets underscores at its end.

use super::index::TableIndex;
use crate::format::FormatError;
use crate::format::parquet::chunk_writer::{ColumnValues, Values};
use crate::format::parquet::file::value_of;
use crate::format::scan::index::{self, IndexHead};
use bytes::Bytes;
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use parquet::schema::types::{Type, TypePtr};
use prost::Message as _;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::event_table::{EventTable, TableBlock};
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;

/// Content of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the head of the module describes the columns")]
pub enum TableColumn {
    Time,
    Site,
    Url,
    Kind,
    Visitor,
    /// Position in the schema.
    Dimension(usize),
    /// Position in the schema.
    Value(usize),
    More,
    Properties,
    Salt,
    Producer,
    Shard,
    Seq,
    SealedAt,
    /// Only in tables.
    Position,
    /// Only in tables.
    Origin,
}

/// Columns with their names, in the order of the file.
pub type TableColumns = Vec<(String, TableColumn)>;

/// Returns the columns of a schema. Readers compute them again.
pub fn columns_of(schema: &Schema, has_properties: bool) -> TableColumns {
    let mut taken: HashSet<String> = schema.dimensions().iter().cloned().collect();
    let mut free = |name: &str| {
        let mut name = name.to_owned();
        while !taken.insert(name.clone()) {
            name.push('_');
        }
        name
    };
    let first = [
        ("time", TableColumn::Time),
        ("site", TableColumn::Site),
        ("url", TableColumn::Url),
        ("kind", TableColumn::Kind),
        ("visitor", TableColumn::Visitor),
    ];
    let last = [
        ("more", TableColumn::More),
        ("properties", TableColumn::Properties),
        ("salt", TableColumn::Salt),
        ("producer", TableColumn::Producer),
        ("shard", TableColumn::Shard),
        ("seq", TableColumn::Seq),
        ("sealed_at", TableColumn::SealedAt),
    ];
    let mut columns: Vec<(String, TableColumn)> = first.map(|(name, column)| (free(name), column)).into();
    let dimensions = schema.dimensions().iter().enumerate();
    columns.extend(dimensions.map(|(at, name)| (name.clone(), TableColumn::Dimension(at))));
    let values = schema.values().iter().enumerate();
    columns.extend(values.map(|(at, name)| (free(name), TableColumn::Value(at))));
    let last = last.into_iter().filter(|(_, column)| has_properties || *column != TableColumn::Properties);
    columns.extend(last.map(|(name, column)| (free(name), column)));
    columns
}

pub(crate) fn table_columns_of(schema: &Schema, has_properties: bool) -> TableColumns {
    let mut columns = columns_of(schema, has_properties);
    for (name, column) in [("position", TableColumn::Position), ("origin", TableColumn::Origin)] {
        let mut name = name.to_owned();
        while columns.iter().any(|(taken, _)| *taken == name) {
            name.push('_');
        }
        columns.push((name, column));
    }
    columns
}

impl TableColumn {
    /// Returns the size of an integer of this column in bytes.
    pub(crate) fn width(self) -> usize {
        if self.types().0 == Physical::INT32 { 4 } else { 8 }
    }

    /// Returns true if the column says where an event came from, and nothing about the event itself.
    pub(crate) fn is_identity(self) -> bool {
        matches!(
            self,
            Self::Producer | Self::Shard | Self::Seq | Self::SealedAt | Self::Position | Self::Origin
        )
    }

    /// Converts a stored integer. NULL becomes 0. If 0 is a valid number of the column as well, all numbers grow by one.
    pub(crate) fn in_memory(self, stored: Option<u64>) -> u64 {
        let plus = u64::from(matches!(self, Self::Value(_) | Self::Salt | Self::Position));
        stored.map_or(0, |value| value.wrapping_add(plus))
    }

    /// Returns the physical type, the logical type, and true if NULL is allowed.
    pub(crate) fn types(self) -> (Physical, Option<LogicalType>, bool) {
        let time = Some(LogicalType::timestamp(true, TimeUnit::MILLIS));
        let unsigned = Some(LogicalType::integer(64, false));
        match self {
            Self::Time | Self::SealedAt => (Physical::INT64, time, false),
            Self::Site | Self::Url | Self::Producer => {
                (Physical::BYTE_ARRAY, Some(LogicalType::String), false)
            }
            Self::Kind | Self::Dimension(_) | Self::More | Self::Properties => {
                (Physical::BYTE_ARRAY, Some(LogicalType::String), true)
            }
            Self::Visitor | Self::Value(_) => (Physical::INT64, unsigned, true),
            Self::Seq => (Physical::INT64, unsigned, false),
            Self::Salt | Self::Position => (Physical::INT32, None, true),
            Self::Shard | Self::Origin => (Physical::INT32, None, false),
        }
    }
}

pub(crate) fn parquet_schema(columns: &[(String, TableColumn)]) -> Result<TypePtr, ParquetError> {
    let fields = columns.iter().map(|(name, column)| {
        let (physical, logical, is_nullable) = column.types();
        let repetition = if is_nullable { Repetition::OPTIONAL } else { Repetition::REQUIRED };
        let column = Type::primitive_type_builder(name, physical)
            .with_repetition(repetition)
            .with_logical_type(logical)
            .build()?;
        Ok(Arc::new(column))
    });
    let fields = fields.collect::<Result<Vec<_>, ParquetError>>()?;
    Ok(Arc::new(Type::group_type_builder("events").with_fields(fields).build()?))
}

/// Columns that make the ids of events.
#[derive(Default)]
pub struct EventIds {
    /// Names of the producers, ascending.
    producers: Vec<String>,
    /// By block: position of its producer.
    producer: Vec<u32>,
    /// By block: its origin. Only for tables.
    pub(crate) origins: Vec<u32>,
    /// By event: its block.
    pub(crate) block: Vec<u32>,
    /// By event: its position in the block plus one, or 0 if it is forgotten.
    position: Vec<u32>,
}

impl EventIds {
    pub(crate) fn of(blocks: &[TableBlock], origins: Vec<u32>, forgotten: &BTreeSet<usize>) -> Self {
        let mut distinct: Vec<ProducerId> = blocks.iter().map(|block| block.producer).collect();
        distinct.sort_unstable();
        distinct.dedup();
        let producers = distinct.iter().map(ToString::to_string).collect();
        let mut ids = Self { producers, origins, ..Self::default() };
        let events = blocks.iter().map(|block| block.events as usize).sum();
        ids.block.reserve(events);
        ids.position.reserve(events);
        for (at, block) in (0..).zip(blocks) {
            ids.producer.push(distinct.partition_point(|&producer| producer < block.producer) as u32);
            ids.block.resize(ids.block.len() + block.events as usize, at);
            ids.position.extend(1..=block.events);
        }
        for &at in forgotten {
            ids.position[at] = 0;
        }
        ids
    }

    /// Returns for each of these events the value of its block.
    fn spread<T: Copy + PartialEq, U: Clone + From<T>>(&self, by_block: &[T], events: &[u32]) -> Vec<U> {
        match by_block {
            [first, others @ ..] if others.iter().all(|other| other == first) => {
                vec![U::from(*first); events.len()]
            }
            _ => events.iter().map(|&at| by_block[self.block[at as usize] as usize].into()).collect(),
        }
    }

    /// Returns the origin of an event.
    pub(crate) fn origin_of(&self, event: u32) -> u32 {
        self.origins[self.block[event as usize] as usize]
    }
}

/// Returns a column of these events.
pub fn values_of<'a>(
    table: &'a EventTable,
    column: TableColumn,
    ids: &'a EventIds,
    events: &[u32],
) -> ColumnValues<'a> {
    let required = |values| ColumnValues { present: vec![true; events.len()], values };
    let texts = |column: &[u32]| {
        required(Values::Texts(&table.texts, events.iter().map(|&at| column[at as usize]).collect()))
    };
    let optional_texts = |column: &[u32]| {
        // Text 0 is the empty one.
        let (present, ids) = unless_zero(column, events);
        ColumnValues { present, values: Values::Texts(&table.texts, ids) }
    };
    let of_blocks = |value: fn(&TableBlock) -> u64| {
        required(Values::Integers(ids.spread(&table.blocks.iter().map(value).collect::<Vec<_>>(), events)))
    };
    match column {
        TableColumn::Time => {
            required(Values::Integers(events.iter().map(|&at| table.time_ms[at as usize] as u64).collect()))
        }
        TableColumn::Site => texts(&table.site),
        TableColumn::Url => texts(&table.url),
        TableColumn::Kind => optional_texts(&table.kind),
        TableColumn::Dimension(at) => optional_texts(&table.dimensions[at]),
        TableColumn::More => optional_texts(&table.more),
        TableColumn::Properties => optional_texts(&table.properties),
        TableColumn::Visitor => optional_numbers(&table.visitor, events, 0),
        TableColumn::Value(at) => optional_numbers(&table.values[at], events, 1),
        TableColumn::Salt => optional_numbers(&table.salt, events, 1),
        TableColumn::Position => optional_numbers(&ids.position, events, 1),
        TableColumn::Producer => required(Values::Texts(&ids.producers, ids.spread(&ids.producer, events))),
        TableColumn::Origin => required(Values::Integers(ids.spread(&ids.origins, events))),
        TableColumn::Shard => of_blocks(|block| block.shard.into()),
        TableColumn::Seq => of_blocks(|block| block.seq),
        TableColumn::SealedAt => of_blocks(|block| block.sealed_at_ms as u64),
    }
}

/// Returns the numbers of these events minus `less`, and NULL for zeros.
fn optional_numbers<T: Copy + Into<u64>>(column: &[T], events: &[u32], less: u64) -> ColumnValues<'static> {
    let (present, mut values) = unless_zero::<T, u64>(column, events);
    for value in &mut values {
        *value -= less;
    }
    ColumnValues { present, values: Values::Integers(values) }
}

/// Returns for each of these events whether it has a value, and these values. An empty column has none.
fn unless_zero<T: Copy + Into<U>, U: Copy + Default + PartialEq>(
    column: &[T],
    events: &[u32],
) -> (Vec<bool>, Vec<U>) {
    if column.is_empty() {
        return (vec![false; events.len()], Vec::new());
    }
    let mut values: Vec<U> = events.iter().map(|&at| column[at as usize].into()).collect();
    let present: Vec<bool> = values.iter().map(|&value| value != U::default()).collect();
    if !present.iter().fold(true, |are_set, is_set| are_set & is_set) {
        values.retain(|&value| value != U::default());
    }
    (present, values)
}

/// Encodes the blocks that have rejected events, or no events at all.
pub(crate) fn encode_rejected(blocks: &[TableBlock]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for block in blocks.iter().filter(|block| block.events == 0 || !block.rejected.is_empty()) {
        let columns = v1::Columns { rejected: block.rejected.clone(), ..v1::Columns::default() };
        let block = v1::Block {
            producer: block.producer.to_wire(),
            shard: block.shard,
            seq: block.seq,
            sealed_at_ms: block.sealed_at_ms,
            event_count: 0,
            columns: columns.encode_to_vec().into(),
        };
        bytes.extend(block.encode_length_delimited_to_vec());
    }
    bytes
}

/// Decodes the output of [`encode_rejected`].
pub(crate) fn decode_rejected(mut rest: Bytes) -> Result<Vec<TableBlock>, FormatError> {
    let mut blocks = Vec::new();
    while !rest.is_empty() {
        let block = v1::Block::decode_length_delimited(&mut rest);
        let columns = |block: &v1::Block| v1::Columns::decode(block.columns.clone());
        let block = block.and_then(|block| Ok((columns(&block)?.rejected, block)));
        let (rejected, block) = block.map_err(|_| "its rejected events are malformed")?;
        let producer =
            ProducerId::from_wire(&block.producer).ok_or("its rejected events have no producer")?;
        let v1::Block { shard, seq, sealed_at_ms, .. } = block;
        blocks.push(TableBlock { producer, shard, seq, sealed_at_ms, events: 0, rejected });
    }
    Ok(blocks)
}

/// Returns the schema of a table, and its columns. The converter also reads raw segments with it.
pub(crate) fn read_columns(metadata: &ParquetMetaData) -> Result<(IndexHead, TableColumns), FormatError> {
    let (head, _) = index::from_text(value_of(metadata, index::KEY).ok_or("it has no index of Tidemark")?)?;
    let columns = find_columns(metadata, &head.schema)?;
    Ok((head, columns))
}

/// Returns the columns of a file with this schema.
pub(crate) fn find_columns(metadata: &ParquetMetaData, schema: &Schema) -> Result<TableColumns, FormatError> {
    let columns_of = if TableIndex::is_in(metadata) { table_columns_of } else { columns_of };
    let descriptors = metadata.file_metadata().schema_descr().columns();
    let columns = columns_of(schema, descriptors.len() > columns_of(schema, false).len());
    let fits = columns.len() == descriptors.len()
        && columns.iter().zip(descriptors).all(|((name, column), descriptor)| {
            let (physical, _, is_nullable) = column.types();
            let levels = (descriptor.max_def_level(), descriptor.max_rep_level());
            descriptor.name() == name
                && descriptor.physical_type() == physical
                && levels == (i16::from(is_nullable), 0)
        });
    if fits { Ok(columns) } else { Err("it does not have the columns of its schema".into()) }
}
