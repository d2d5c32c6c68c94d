//! Columns of events, and raw segments of format 2, which have them in the order of their blocks.
//!
//! Owns: the columns, and converting them to blocks and back.
//! Does not own: the conversion of blocks to columns in memory (`tidemark_model::data::event_table`), format 1 (`raw`), sorted tables (`table`).
//!
//! | column | type | |
//! | --- | --- | --- |
//! | `time` | timestamp, ms, UTC | |
//! | `site`, `url` | text | |
//! | `kind` | text | NULL: a view |
//! | `visitor` | unsigned | hash of the visitor |
//! | one per dimension of the schema | text | |
//! | one per value of the schema | unsigned | |
//! | `more` | text | dimensions and values that the schema lacks, as JSON |
//! | `properties` | text | JSON of the sender; only if an event of the segment has some |
//! | `salt` | integer | number of the part of a URL with a large share of all events |
//! | `producer`, `shard`, `seq` | text, integer, unsigned | identity of the event's block |
//! | `sealed_at` | timestamp, ms, UTC | time at which the block was sealed |
//!
//! NULL means "not set". Dimensions keep their names. If another column has the same name as one before it, it gets underscores at its end. The
//! footer has blocks without events, and the rejected events of the others.

use super::chunk_writer::{ChunkIndex, ChunkWriter, ColumnValues, Values};

use super::error::{FormatError, WriteError};
use super::index::{self, IndexHead};

use super::flat_events::FlatEvents;
use super::table::index::TableIndex;
use super::write::{EncodedSegment, base_properties};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{ColumnDescPtr, SchemaDescriptor, Type, TypePtr};
use prost::Message as _;
use std::collections::{BTreeSet, HashMap, HashSet};

use std::sync::Arc;
use tidemark_model::data::block::{BlockId, DecodedBlock, ProducerId};

use tidemark_model::data::event_table::{EventTable, EventTableBuilder, TableBlock};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::ShardCount;
use tidemark_model::data::slice::BlockPart;
use tidemark_model::data::time::BUCKET_SECONDS;
use tidemark_proto::v1;

/// Number of events from which a row group ends. It bounds the memory of the writer and of other programs.
const GROUP_EVENTS: usize = 131_072;
/// Size of properties from which a row group ends, for the same reason.
const GROUP_PROPERTY_BYTES: usize = 32 << 20;
const REJECTED_KEY: &str = "tidemark.rejected";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RawColumn {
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

pub(super) type RawColumns = Vec<(String, RawColumn)>;

/// Returns the columns of a schema. Readers compute them again.
pub(super) fn columns_of(schema: &Schema, has_properties: bool) -> RawColumns {
    let mut taken: HashSet<String> = schema.dimensions().iter().cloned().collect();
    let mut free = |name: &str| {
        let mut name = name.to_owned();
        while !taken.insert(name.clone()) {
            name.push('_');
        }
        name
    };
    let first = [
        ("time", RawColumn::Time),
        ("site", RawColumn::Site),
        ("url", RawColumn::Url),
        ("kind", RawColumn::Kind),
        ("visitor", RawColumn::Visitor),
    ];
    let last = [
        ("more", RawColumn::More),
        ("properties", RawColumn::Properties),
        ("salt", RawColumn::Salt),
        ("producer", RawColumn::Producer),
        ("shard", RawColumn::Shard),
        ("seq", RawColumn::Seq),
        ("sealed_at", RawColumn::SealedAt),
    ];
    let mut columns: Vec<(String, RawColumn)> = first.map(|(name, column)| (free(name), column)).into();
    let dimensions = schema.dimensions().iter().enumerate();
    columns.extend(dimensions.map(|(at, name)| (name.clone(), RawColumn::Dimension(at))));
    let values = schema.values().iter().enumerate();
    columns.extend(values.map(|(at, name)| (free(name), RawColumn::Value(at))));
    let last = last.into_iter().filter(|(_, column)| has_properties || *column != RawColumn::Properties);
    columns.extend(last.map(|(name, column)| (free(name), column)));
    columns
}

pub(super) fn table_columns_of(schema: &Schema, has_properties: bool) -> RawColumns {
    let mut columns = columns_of(schema, has_properties);
    for (name, column) in [("position", RawColumn::Position), ("origin", RawColumn::Origin)] {
        let mut name = name.to_owned();
        while columns.iter().any(|(taken, _)| *taken == name) {
            name.push('_');
        }
        columns.push((name, column));
    }
    columns
}

impl RawColumn {
    /// Returns the size of an integer of this column in bytes.
    pub(super) fn width(self) -> usize {
        if self.types().0 == Physical::INT32 { 4 } else { 8 }
    }

    /// Converts a stored integer. NULL becomes 0. If 0 is a valid number of the column as well, all numbers grow by one.
    pub(super) fn in_memory(self, stored: Option<u64>) -> u64 {
        let plus = u64::from(matches!(self, Self::Value(_) | Self::Salt | Self::Position));
        stored.map_or(0, |value| value.wrapping_add(plus))
    }

    /// Returns the physical type, the logical type, and true if NULL is allowed.
    pub(super) fn types(self) -> (Physical, Option<LogicalType>, bool) {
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

pub(super) fn parquet_schema(columns: &[(String, RawColumn)]) -> Result<TypePtr, ParquetError> {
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

/// Row group that is compressed already.
struct WrittenGroup {
    events: usize,
    /// By column of [`RawWriter::columns`]. `None`: properties, which no event has.
    chunks: Vec<Option<(Bytes, ColumnCloseResult)>>,
}

/// Writer that adds blocks to a raw segment one by one. Besides compressed data, it holds the events of about one row group in memory.
///
/// The file is put together at the end, because its columns depend on all events.
pub struct RawWriter {
    schema: Arc<Schema>,
    shards: ShardCount,
    /// All columns that a segment can have.
    columns: Vec<(RawColumn, ColumnDescPtr)>,
    groups: Vec<WrittenGroup>,
    chunks: ChunkWriter,
    events: EventTableBuilder,
    /// Rejected events of finished row groups, as blocks without other events.
    rejected: Vec<u8>,
    blocks: usize,
}

impl RawWriter {
    /// Creates a segment without blocks, with columns for the dimensions and values of a schema.
    ///
    /// # Errors
    /// None that a caller can cause.
    pub fn new(schema: &Arc<Schema>, shards: ShardCount) -> Result<Self, WriteError> {
        let columns = columns_of(schema, true);
        let descriptors = SchemaDescriptor::new(parquet_schema(&columns)?);
        let columns = columns.into_iter().map(|(_, column)| column);
        Ok(Self {
            schema: Arc::clone(schema),
            shards,
            columns: columns.zip(descriptors.columns().iter().cloned()).collect(),
            groups: Vec::new(),
            chunks: ChunkWriter::new()?,
            events: EventTableBuilder::new(Arc::clone(schema)),
            rejected: Vec::new(),
            blocks: 0,
        })
    }

    /// Adds a block after the previous ones.
    ///
    /// # Errors
    /// If the block is malformed.
    pub fn push(&mut self, block: &v1::Block) -> Result<(), WriteError> {
        let added = self.events.push(block, self.shards);
        added.map_err(|error| WriteError::Block { at: self.blocks, what: error.to_string() })?;
        self.added()
    }

    /// Adds a part of a block after the previous ones.
    ///
    /// # Errors
    /// None that a caller can cause.
    pub fn push_part(
        &mut self,
        id: BlockId,
        block: &DecodedBlock,
        part: BlockPart,
    ) -> Result<(), WriteError> {
        self.events.push_part(id, block, part);
        self.added()
    }

    fn added(&mut self) -> Result<(), WriteError> {
        self.blocks += 1;
        let is_full =
            self.events.len() >= GROUP_EVENTS || self.events.property_bytes() >= GROUP_PROPERTY_BYTES;
        if is_full { self.write_group() } else { Ok(()) }
    }

    /// Finishes the segment.
    ///
    /// # Errors
    /// None that a caller can cause.
    pub fn finish(mut self) -> Result<EncodedSegment, WriteError> {
        self.write_group()?;
        let mut file = self.write_file()?;
        let index = v1::SegmentIndex {
            shard_count: self.shards.get(),
            row_seconds: BUCKET_SECONDS,
            dimensions: self.schema.dimensions().to_vec(),
            measures: self.schema.measures().iter().map(ToString::to_string).collect(),
            row_groups: Vec::new(),
        };
        for (key, text) in
            [(index::KEY, index::to_text(&index)), (REJECTED_KEY, STANDARD.encode(&self.rejected))]
        {
            file.append_key_value_metadata(KeyValue::new(key.to_owned(), text));
        }
        file.finish()?;
        Ok(EncodedSegment::of(std::mem::take(file.inner_mut()), self.blocks as u64))
    }

    /// Returns a file with all row groups.
    fn write_file(&mut self) -> Result<SerializedFileWriter<Vec<u8>>, WriteError> {
        let groups = std::mem::take(&mut self.groups);
        let has_properties = groups.iter().any(|group| group.chunks.iter().all(Option::is_some));
        let chunks = groups.iter().flat_map(|group| &group.chunks).flatten();
        let bytes = chunks.map(|(bytes, _)| bytes.len()).sum();
        let schema = parquet_schema(&columns_of(&self.schema, has_properties))?;
        let properties = Arc::new(base_properties().build());
        let mut file = SerializedFileWriter::new(Vec::with_capacity(bytes), schema, properties)?;
        for WrittenGroup { events, chunks } in groups {
            let mut group = file.next_row_group()?;
            for ((_, descriptor), chunk) in self.columns.iter().zip(chunks) {
                let (bytes, close) = match chunk {
                    Some(chunk) => chunk,
                    None if has_properties => {
                        let values = Values::Texts(&[], Vec::new());
                        let unset = ColumnValues { present: vec![false; events], values };
                        self.chunks.write(unset, descriptor, ChunkIndex::None)?
                    }
                    None => continue,
                };
                group.append_column(&bytes, close)?;
            }
            group.close()?;
        }
        Ok(file)
    }

    fn write_group(&mut self) -> Result<(), WriteError> {
        let table = self.events.take();
        self.rejected.extend(encode_rejected(&table.blocks));
        if table.site.is_empty() {
            return Ok(());
        }
        let ids = EventIds::of(&table.blocks, Vec::new(), &BTreeSet::new());
        let rows: Vec<u32> = (0..table.site.len() as u32).collect();
        let has_properties = table.properties.iter().any(|&text| text != 0);
        let chunks = self.columns.iter().map(|&(column, ref descriptor)| {
            let is_written = has_properties || column != RawColumn::Properties;
            let values = is_written.then(|| values_of(&table, column, &ids, &rows));
            values.map(|values| self.chunks.write(values, descriptor, ChunkIndex::None)).transpose()
        });
        let chunks = chunks.collect::<Result<_, _>>()?;
        self.groups.push(WrittenGroup { events: table.site.len(), chunks });
        Ok(())
    }
}

/// Writes a segment of these blocks, in this order, with the columns of the default schema.
///
/// # Errors
/// If a block is malformed.
pub fn write_raw(blocks: &[v1::Block], shards: ShardCount) -> Result<EncodedSegment, WriteError> {
    let mut writer = RawWriter::new(&Arc::new(Schema::default()), shards)?;
    blocks.iter().try_for_each(|block| writer.push(block))?;
    writer.finish()
}

/// Columns that make the ids of events.
#[derive(Default)]
pub(super) struct EventIds {
    /// Names of the producers, ascending.
    producers: Vec<String>,
    /// By block: position of its producer.
    producer: Vec<u32>,
    /// By block: its origin. Only for tables.
    pub(super) origins: Vec<u32>,
    /// By event: its block.
    pub(super) block: Vec<u32>,
    /// By event: its position in the block plus one, or 0 if it is forgotten.
    position: Vec<u64>,
}

impl EventIds {
    pub(super) fn of(blocks: &[TableBlock], origins: Vec<u32>, forgotten: &BTreeSet<usize>) -> Self {
        let mut distinct: Vec<ProducerId> = blocks.iter().map(|block| block.producer).collect();
        distinct.sort_unstable();
        distinct.dedup();
        let producers = distinct.iter().map(ToString::to_string).collect();
        let mut ids = Self { producers, origins, ..Self::default() };
        for (at, block) in (0..).zip(blocks) {
            ids.producer.push(distinct.partition_point(|&producer| producer < block.producer) as u32);
            ids.block.resize(ids.block.len() + block.events as usize, at);
            ids.position.extend(1..=u64::from(block.events));
        }
        for &at in forgotten {
            ids.position[at] = 0;
        }
        ids
    }

    /// Returns the origin of an event.
    pub(super) fn origin_of(&self, event: u32) -> u32 {
        self.origins[self.block[event as usize] as usize]
    }
}

/// Returns a column of these events.
pub(super) fn values_of<'a>(
    table: &'a EventTable,
    column: RawColumn,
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
    let optional_numbers = |column: &[u64], less: u64| {
        let (present, mut values) = unless_zero(column, events);
        for value in &mut values {
            *value -= less;
        }
        ColumnValues { present, values: Values::Integers(values) }
    };
    let blocks = || events.iter().map(|&at| ids.block[at as usize] as usize);
    let of_blocks = |value: fn(&TableBlock) -> u64| {
        required(Values::Integers(blocks().map(|at| value(&table.blocks[at])).collect()))
    };
    match column {
        RawColumn::Time => {
            required(Values::Integers(events.iter().map(|&at| table.time_ms[at as usize] as u64).collect()))
        }
        RawColumn::Site => texts(&table.site),
        RawColumn::Url => texts(&table.url),
        RawColumn::Kind => optional_texts(&table.kind),
        RawColumn::Dimension(at) => optional_texts(&table.dimensions[at]),
        RawColumn::More => optional_texts(&table.more),
        RawColumn::Properties => optional_texts(&table.properties),
        RawColumn::Visitor => optional_numbers(&table.visitor, 0),
        RawColumn::Value(at) => optional_numbers(&table.values[at], 1),
        RawColumn::Salt => optional_numbers(&table.salt, 1),
        RawColumn::Position => optional_numbers(&ids.position, 1),
        RawColumn::Producer => {
            required(Values::Texts(&ids.producers, blocks().map(|at| ids.producer[at]).collect()))
        }
        RawColumn::Origin => required(Values::Integers(blocks().map(|at| ids.origins[at].into()).collect())),
        RawColumn::Shard => of_blocks(|block| block.shard.into()),
        RawColumn::Seq => of_blocks(|block| block.seq),
        RawColumn::SealedAt => of_blocks(|block| block.sealed_at_ms as u64),
    }
}

/// Returns for each of these events whether it has a value, and these values. An empty column has none.
fn unless_zero<T: Copy + Default + PartialEq>(column: &[T], events: &[u32]) -> (Vec<bool>, Vec<T>) {
    if column.is_empty() {
        return (vec![false; events.len()], Vec::new());
    }
    let mut values: Vec<T> = events.iter().map(|&at| column[at as usize]).collect();
    let present: Vec<bool> = values.iter().map(|&value| value != T::default()).collect();
    if present.contains(&false) {
        values.retain(|&value| value != T::default());
    }
    (present, values)
}

/// Encodes the blocks that have rejected events, or no events at all.
pub(super) fn encode_rejected(blocks: &[TableBlock]) -> Vec<u8> {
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
pub(super) fn decode_rejected(mut rest: Bytes) -> Result<Vec<TableBlock>, FormatError> {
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

/// Returns whether a segment has columns of events. Format 1 has blocks.
pub(super) fn has_event_columns(metadata: &ParquetMetaData) -> bool {
    value_of(metadata, index::KEY).is_some()
}

pub(super) fn value_of<'a>(metadata: &'a ParquetMetaData, key: &str) -> Option<&'a str> {
    let pairs = metadata.file_metadata().key_value_metadata()?;
    pairs.iter().find(|pair| pair.key == key)?.value.as_deref()
}

/// Returns the schema of a raw segment or a table, and its columns.
pub(super) fn read_columns(metadata: &ParquetMetaData) -> Result<(IndexHead, RawColumns), FormatError> {
    let (head, _) = index::from_text(value_of(metadata, index::KEY).ok_or("it has no index of Tidemark")?)?;
    let columns = find_columns(metadata, &head.schema)?;
    Ok((head, columns))
}

/// Returns the columns of a raw segment or a table with this schema.
pub(super) fn find_columns(metadata: &ParquetMetaData, schema: &Schema) -> Result<RawColumns, FormatError> {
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

/// Reads all blocks of a raw segment. Those without events come last.
pub(super) fn read(metadata: &ParquetMetaData, body: &Bytes) -> Result<Vec<v1::Block>, FormatError> {
    let (IndexHead { schema, .. }, columns) = read_columns(metadata)?;
    let bytes = STANDARD.decode(value_of(metadata, REJECTED_KEY).unwrap_or_default());
    let with_rejected = decode_rejected(bytes.map_err(|_| "its rejected events are not base64")?.into())?;
    let id = |block: &TableBlock| (block.producer, block.shard, block.seq);
    let mut rejected: HashMap<_, _> =
        with_rejected.iter().map(|block| (id(block), &block.rejected)).collect();
    let mut blocks = Vec::new();
    for group in metadata.row_groups() {
        let mut flat = FlatEvents::new(&schema);
        flat.read_all(group, &columns, body)?;
        let mut table = flat.into_blocks()?;
        for block in &mut table.blocks {
            block.rejected = rejected.remove(&id(block)).cloned().unwrap_or_default();
        }
        blocks.extend(table.to_blocks(&schema)?);
    }
    let mut table = FlatEvents::new(&schema).into_table();
    table.blocks = with_rejected.iter().filter(|block| rejected.contains_key(&id(block))).cloned().collect();
    blocks.extend(table.to_blocks(&schema)?);
    Ok(blocks)
}
