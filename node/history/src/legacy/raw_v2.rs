//! Raw segments of format 2: the [columns of a table](crate::format::table::columns), in the order of their blocks.
//!
//! The footer has the blocks without events, and the rejected events of the others.

use crate::format::parquet::chunk_writer::{ChunkIndex, ChunkWriter, ColumnValues, Values};
use crate::format::parquet::file::{base_properties, value_of};
use crate::format::scan::index::{self, IndexHead};
use crate::format::table::columns::{
    EventIds, TableColumn, columns_of, decode_rejected, encode_rejected, parquet_schema, read_columns,
    values_of,
};
use crate::format::table::flat_events::FlatEvents;
use crate::format::{EncodedSegment, FormatError, WriteError};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use parquet::column::writer::ColumnCloseResult;
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{ColumnDescPtr, SchemaDescriptor};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tidemark_model::data::block::{BlockId, DecodedBlock};
use tidemark_model::data::event_table::{EventTableBuilder, TableBlock};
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
    columns: Vec<(TableColumn, ColumnDescPtr)>,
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
            let is_written = has_properties || column != TableColumn::Properties;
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

/// Returns whether a segment has columns of events. Format 1 has blocks.
pub(crate) fn has_event_columns(metadata: &ParquetMetaData) -> bool {
    value_of(metadata, index::KEY).is_some()
}

/// Reads all blocks of a raw segment. Those without events come last.
pub(crate) fn read(metadata: &ParquetMetaData, body: &Bytes) -> Result<Vec<v1::Block>, FormatError> {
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
