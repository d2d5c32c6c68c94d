//! Writes tables.

use super::columns::{EventIds, TableColumn, encode_rejected, parquet_schema, table_columns_of, values_of};
use super::index::{
    FactsMessage, IndexMessage, OriginMessage, PlaceMessage, RejectedMessage, SiteMessage, TotalsMessage,
};
use super::site_ranges;
use super::{FlushId, Origin, StoredTable};
use crate::format::parquet::chunk_writer::{ChunkIndex, ChunkWriter};
use crate::format::parquet::file::{base_properties, checksums};
use crate::format::scan::index::shard_runs;
use crate::format::{EncodedSegment, WriteError};
use parquet::file::writer::SerializedFileWriter;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock, JoinedBlocks};
use tidemark_model::data::blocks::checksum::EventsChecksum;
use tidemark_model::data::blocks::event_table::{EventTable, EventTableBuilder};
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::events::event::GRACE;
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::rows::{MeasuredEvents, order_by};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BUCKET_SECONDS, EventTime};
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Average number of a site's events per flush from which it gets totals. The sketches of fewer events are nearly as large as their columns.
const TOTALS_FROM_EVENTS: usize = 16_384;

/// Usual size of an event in a file. Its buffer begins with that much room, so that it rarely moves.
const EVENT_BYTES: usize = 24;

type ParquetWriter = SerializedFileWriter<Vec<u8>>;

/// Writer of a table. It holds all events in memory, with about 100 bytes each.
#[derive(Debug)]
pub struct TableWriter {
    schema: Arc<Schema>,
    shards: ShardCount,
    events: EventTableBuilder,
    origins: Vec<Origin>,
    forgotten: BTreeSet<usize>,
}

impl TableWriter {
    pub(crate) fn new(schema: &Arc<Schema>, shards: ShardCount) -> Self {
        Self {
            schema: Arc::clone(schema),
            shards,
            events: EventTableBuilder::new(Arc::clone(schema)),
            origins: Vec::new(),
            forgotten: BTreeSet::new(),
        }
    }

    /// Creates a writer for the blocks of a flush, with its repeated events by site.
    pub fn of_flush(
        schema: &Arc<Schema>,
        shards: ShardCount,
        flush: FlushId,
        duplicates: BTreeMap<String, u64>,
    ) -> Self {
        let mut writer = Self::new(schema, shards);
        writer.begin_flush(flush, duplicates);
        writer
    }

    /// Creates a writer with the events of a table.
    pub fn of_table(table: StoredTable) -> Self {
        let mut writer = Self::new(&table.schema, table.shards);
        writer.append(table);
        writer
    }

    /// Makes room for more events.
    pub fn reserve(&mut self, events: usize) {
        self.events.reserve(events);
    }

    /// Begins the flush that the following blocks belong to, with its repeated events by site.
    pub(crate) fn begin_flush(&mut self, flush: FlushId, duplicates: BTreeMap<String, u64>) {
        self.origins.push(Origin { flush, blocks: 0, checksum: EventsChecksum::default(), duplicates });
    }

    pub(crate) fn flushes(&self) -> BTreeSet<FlushId> {
        self.origins.iter().map(|origin| origin.flush).collect()
    }

    /// Adds the part of a block that belongs to the bucket of the flush. Returns the checksum of its events.
    pub fn push_part(&mut self, id: BlockId, block: &DecodedBlock, part: BlockPart) -> EventsChecksum {
        let checksum = EventsChecksum::for_events(block, &part.events);
        self.events.push_part(id, block, part);
        self.add_to_origin(1, checksum);
        checksum
    }

    /// Moves joined blocks to the table. Returns the checksum of their events.
    pub fn push_joined(&mut self, joined: &mut JoinedBlocks) -> EventsChecksum {
        let blocks = joined.block_count();
        let checksum = self.events.push_joined(joined);
        self.add_to_origin(blocks, checksum);
        checksum
    }

    fn add_to_origin(&mut self, blocks: usize, checksum: EventsChecksum) {
        if let Some(origin) = self.origins.last_mut() {
            origin.blocks += blocks;
            origin.checksum += checksum;
        }
    }

    /// Marks events as forgotten, by their positions among all added events. They must be anonymous already.
    pub fn mark_forgotten(&mut self, events: impl IntoIterator<Item = usize>) {
        self.forgotten.extend(events);
    }

    /// Adds the events of a table.
    ///
    /// # Panics
    /// If the table has another schema.
    pub fn append(&mut self, table: StoredTable) {
        assert_eq!(table.schema, self.schema, "a table has one schema");
        let before = self.events.len();
        self.forgotten.extend(table.forgotten.iter().map(|at| before + at));
        self.origins.extend(table.origins);
        self.events.push_table(table.events);
    }

    /// Returns the number of events.
    pub fn event_count(&self) -> usize {
        self.events.len()
    }

    /// Writes the table, in row groups of at most `group_rows` events. Returns it with the sites that have events or facts.
    ///
    /// # Errors
    /// If a flush has no blocks.
    pub fn finish(self, group_rows: usize) -> Result<(EncodedSegment, BTreeSet<String>), WriteError> {
        if self.origins.iter().any(|origin| origin.blocks == 0) {
            return Err(WriteError::Rows("a flush has no blocks"));
        }
        let Self { schema, shards, mut events, origins, forgotten } = self;
        let mut events = events.take_sparse();
        drop_if_unset(&mut events.salt);
        drop_if_unset(&mut events.more);
        drop_if_unset(&mut events.properties);
        SortedEvents::of(&StoredTable { schema, shards, events, origins, forgotten }).write(group_rows)
    }
}

/// Empties a column of zeros, which is then written without a look at each row.
fn drop_if_unset<T: Copy + Into<u64>>(column: &mut Vec<T>) {
    if column.iter().fold(0, |bits, &value| bits | value.into()) == 0 {
        *column = Vec::new();
    }
}

/// Table with the order of its rows.
struct SortedEvents<'a> {
    table: &'a StoredTable,
    ids: EventIds,
    /// By event.
    shard: Vec<u32>,
    /// Positions of the events, ascending by site, shard and URL.
    rows: Vec<u32>,
}

impl<'a> SortedEvents<'a> {
    fn of(table: &'a StoredTable) -> Self {
        let events = &table.events;
        let origins =
            (0..).zip(&table.origins).flat_map(|(at, origin)| std::iter::repeat_n(at, origin.blocks));
        let ids = EventIds::of(&events.blocks, origins.collect(), &table.forgotten);
        let shard: Vec<u32> = ids.block.iter().map(|&block| events.blocks[block as usize].shard).collect();
        let rows = order_by(&[&events.site, &shard, &events.url], events.site.len());
        Self { table, ids, shard, rows }
    }

    fn events(&self) -> &'a EventTable {
        &self.table.events
    }

    fn write(&self, group_rows: usize) -> Result<(EncodedSegment, BTreeSet<String>), WriteError> {
        let StoredTable { schema, shards, events, origins, forgotten } = self.table;
        let columns = table_columns_of(schema, !events.properties.is_empty());
        let properties = Arc::new(base_properties().build());
        let mut file = SerializedFileWriter::new(
            Vec::with_capacity(self.rows.len() * EVENT_BYTES),
            parquet_schema(&columns)?,
            properties,
        )?;
        let columns: Vec<TableColumn> = columns.into_iter().map(|(_, column)| column).collect();
        let mut chunks = ChunkWriter::new()?;
        let mut row_groups = Vec::new();
        let sites: Vec<usize> = self.by_site(&self.rows).map(|(_, rows)| rows.len()).collect();
        // Only a commit names ranges.
        let lengths = if origins.len() == 1 { site_ranges::divide(&sites) } else { vec![self.rows.len()] };
        let mut ranges = Vec::new();
        let mut rest = self.rows.as_slice();
        for range in lengths.into_iter().filter_map(|len| rest.split_off(..len)) {
            let first = row_groups.len();
            // Groups of equal size: a small last one would repeat the dictionaries for few events.
            let groups = range.len().div_ceil(group_rows.max(1)).max(1);
            for rows in range.chunks(range.len().div_ceil(groups).max(1)) {
                row_groups.push(self.write_group(rows, &columns, &mut chunks, &mut file)?);
            }
            ranges.push(first..row_groups.len());
        }
        let table_index = self.write_summaries(&mut file)?;
        let group_index = v1::SegmentIndex {
            shard_count: shards.get(),
            row_seconds: BUCKET_SECONDS,
            dimensions: schema.dimensions().to_vec(),
            measures: schema.measures().iter().map(ToString::to_string).collect(),
            row_groups,
        };
        let site_ranges = site_ranges::write_footers(&mut file, &ranges, &group_index, &table_index)?;
        for pair in site_ranges::key_values(&group_index, &table_index) {
            file.append_key_value_metadata(pair);
        }
        file.finish()?;
        let encoded = EncodedSegment {
            table_blocks: events.blocks.len() as u64,
            events_checksum: origins.iter().map(|origin| origin.checksum).sum::<EventsChecksum>().0,
            site_ranges,
            removed_events: forgotten.len() as u64,
            ..EncodedSegment::of(std::mem::take(file.inner_mut()), self.rows.len() as u64)
        };
        Ok((encoded, table_index.sites.into_iter().map(|site| site.name).collect()))
    }

    fn write_group(
        &self,
        rows: &[u32],
        columns: &[TableColumn],
        chunks: &mut ChunkWriter,
        file: &mut ParquetWriter,
    ) -> Result<v1::RowGroupIndex, WriteError> {
        let descriptors = file.schema_descr().columns().to_vec();
        let mut group = file.next_row_group()?;
        for (&column, descriptor) in columns.iter().zip(&descriptors) {
            let values = values_of(self.events(), column, &self.ids, rows);
            let (bytes, close) = chunks.write(values, descriptor, ChunkIndex::None)?;
            group.append_column(&bytes, close)?;
        }
        group.close()?;
        // Checksums cover the written bytes.
        file.flush()?;
        let metadata = file.flushed_row_groups().last().ok_or(WriteError::Rows("a row group is missing"))?;
        let mut sites = Vec::new();
        let mut shards = Vec::new();
        let mut first = 0;
        for (site, of_site) in self.by_site(rows) {
            sites.push(v1::SiteRows { site: site.to_owned(), first, facts: 0, rows: of_site.len() as u32 });
            first += of_site.len() as u32;
            shards.extend(runs(of_site, &self.shard).map(|(shard, _)| shard));
        }
        shards.dedup();
        let shards = shard_runs(&self.shard_ids(shards.into_iter()));
        Ok(v1::RowGroupIndex {
            shards,
            sites,
            checksums: checksums(metadata, file.inner()),
            bloom_checksum: 0,
        })
    }

    /// Writes the facts and totals of sites, and the rejected events. Returns their places.
    fn write_summaries(&self, file: &mut ParquetWriter) -> Result<IndexMessage, WriteError> {
        let mut index = IndexMessage::default();
        let facts = self.facts();
        for (name, facts) in &facts {
            let facts = Some(append(file, &FactsMessage::new(facts))?);
            index.sites.push(SiteMessage { name: (*name).to_owned(), facts, totals: None });
        }
        for (name, rows) in self.by_site(&self.rows) {
            let origins: Vec<u32> =
                facts[name].iter().filter(|(_, facts)| facts.counted > 0).map(|(&at, _)| at).collect();
            if rows.len() >= TOTALS_FROM_EVENTS * origins.len() {
                let at = index.sites.partition_point(|site| site.name.as_str() < name);
                index.sites[at].totals = Some(append(file, &self.totals(rows, origins))?);
            }
        }
        let mut rejected = RejectedMessage::default();
        let mut blocks = self.events().blocks.as_slice();
        for origin in &self.table.origins {
            let (of_origin, others) = blocks.split_at(origin.blocks);
            blocks = others;
            rejected.origins.push(encode_rejected(of_origin));
            let shards = self.shard_ids(of_origin.iter().map(|block| block.shard));
            index.origins.push(OriginMessage::new(origin.flush, &shards, origin.checksum));
        }
        index.rejected = Some(append(file, &rejected)?);
        Ok(index)
    }

    /// Returns the facts by site and origin.
    fn facts(&self) -> BTreeMap<&'a str, BTreeMap<u32, SiteFacts>> {
        let StoredTable { events, origins, .. } = self.table;
        let mut facts: BTreeMap<&str, BTreeMap<u32, SiteFacts>> = BTreeMap::new();
        // Facts of the current site by origin, and the origins that have any.
        let mut by_origin = vec![SiteFacts::default(); origins.len()];
        let mut used_origins = Vec::new();
        let closed_at: Vec<EventTime> =
            origins.iter().map(|origin| origin.flush.0.end().plus(GRACE)).collect();
        for (site, rows) in self.by_site(&self.rows) {
            for &row in rows {
                let block = self.ids.block[row as usize] as usize;
                let origin = self.ids.origins[block] as usize;
                let facts = &mut by_origin[origin];
                if facts.counted == 0 {
                    used_origins.push(origin);
                }
                facts.counted += 1;
                facts.late +=
                    u64::from(EventTime::from_unix_ms(events.blocks[block].sealed_at_ms) > closed_at[origin]);
                facts.newest_event_ms = facts.newest_event_ms.max(Some(events.time_ms[row as usize]));
            }
            let of_site =
                used_origins.drain(..).map(|origin| (origin as u32, std::mem::take(&mut by_origin[origin])));
            facts.insert(site, of_site.collect());
        }
        for (block, &origin) in events.blocks.iter().zip(&self.ids.origins) {
            for rejected in &block.rejected {
                let facts = facts.entry(&rejected.site).or_default().entry(origin).or_default();
                if rejected.events > 0 {
                    *facts.rejected.entry(rejected.reason()).or_default() += u64::from(rejected.events);
                }
            }
        }
        for (at, origin) in (0..).zip(origins) {
            for (site, &events) in &origin.duplicates {
                facts.entry(site).or_default().entry(at).or_default().duplicate += events;
            }
        }
        facts
    }

    /// Returns the measures of a site's rows for each of their origins, which ascend.
    fn totals(&self, rows: &[u32], origins: Vec<u32>) -> TotalsMessage {
        let StoredTable { schema, events, .. } = self.table;
        let mut kinds = Dictionary::default();
        let mut ids = Vec::with_capacity(rows.len());
        for same in rows.chunk_by(|&a, &b| events.kind[a as usize] == events.kind[b as usize]) {
            let id = kinds.intern(&events.texts[events.kind[same[0] as usize] as usize]);
            ids.resize(ids.len() + same.len(), id);
        }
        let pick = |column: &[u64]| rows.iter().map(|&row| column[row as usize]).collect();
        let mut measured = MeasuredEvents::new(Arc::clone(schema), kinds, &ids);
        measured.set_visitors(pick(&events.visitor));
        for (at, column) in events.values.iter().enumerate().filter(|(_, column)| !column.is_empty()) {
            measured.set_value(at, pick(column));
        }
        let row_of = |&row: &u32| origins.partition_point(|&origin| origin < self.ids.origin_of(row)) as u32;
        let to: Vec<u32> = rows.iter().map(row_of).collect();
        let measures =
            schema.measures().iter().map(|measure| measured.column(measure, &to, origins.len()).to_wire());
        TotalsMessage { measures: measures.collect(), origins }
    }

    /// Divides sorted rows by site.
    fn by_site<'b>(&self, rows: &'b [u32]) -> impl Iterator<Item = (&'a str, &'b [u32])> + use<'a, 'b> {
        let events = self.events();
        runs(rows, &events.site).map(move |(site, rows)| (events.texts[site as usize].as_str(), rows))
    }

    fn shard_ids(&self, numbers: impl Iterator<Item = u32>) -> Vec<ShardId> {
        numbers.filter_map(|number| self.table.shards.shard(number)).collect()
    }
}

/// Divides rows that ascend by a column. Returns each value with its rows.
fn runs<'a>(mut rows: &'a [u32], column: &[u32]) -> impl Iterator<Item = (u32, &'a [u32])> {
    std::iter::from_fn(move || {
        let value = column[*rows.first()? as usize];
        let len = rows.partition_point(|&row| column[row as usize] == value);
        Some((value, rows.split_off(..len)?))
    })
}

/// Appends a message to the file, outside of row groups.
fn append(file: &mut ParquetWriter, message: &impl Message) -> Result<PlaceMessage, WriteError> {
    let bytes = message.encode_to_vec();
    let start = file.bytes_written() as u64;
    file.write_all(&bytes)?;
    Ok(PlaceMessage { start, size_bytes: bytes.len() as u64, checksum: xxh3_64(&bytes) })
}
