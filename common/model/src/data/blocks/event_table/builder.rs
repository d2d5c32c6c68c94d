//! Converts blocks to a table.

use super::more::collect_more;
use super::{EventTable, TableBlock};
use crate::data::blocks::block::{BlockError, BlockId, DecodedBlock, JoinedBlocks, Page};
use crate::data::blocks::checksum::EventsChecksum;
use crate::data::blocks::hot_keys::unsalted_url;
use crate::data::blocks::sharding::ShardCount;
use crate::data::blocks::slice::BlockPart;
use crate::data::frames::dictionary::id_index::NO_ID;
use crate::data::frames::dictionary::{Dictionary, hash_text, list_unknown};
use crate::data::schema::Schema;
use serde_json::Value;
use std::sync::Arc;
use tidemark_proto::v1;

/// Converter from blocks to a table.
#[derive(Debug)]
pub struct EventTableBuilder {
    schema: Arc<Schema>,
    texts: Dictionary,
    block: DecodedBlock,
    /// By text of the block: the id in `texts`.
    ids: Vec<u32>,
    /// By page of the block.
    pages: Vec<TablePage>,
    /// Columns end early if the remaining events have nothing in them.
    table: EventTable,
    property_bytes: usize,
}

/// Page of a block, in the form of the table's columns.
#[derive(Clone, Copy, Debug, Default)]
struct TablePage {
    site: u32,
    url: u32,
    salt: u64,
}

impl EventTableBuilder {
    /// Creates a converter to tables with the dimensions and values of a schema.
    pub fn new(schema: Arc<Schema>) -> Self {
        let block = DecodedBlock::default();
        let ids = Vec::new();
        let texts = Dictionary::default();
        let table = EventTable::default();
        let mut builder = Self { schema, texts, block, ids, pages: Vec::new(), table, property_bytes: 0 };
        builder.clear();
        builder
    }

    fn clear(&mut self) {
        self.texts = Dictionary::default();
        self.texts.intern("");
        self.property_bytes = 0;
        self.table = EventTable {
            dimensions: vec![Vec::new(); self.schema.dimensions().len()],
            values: vec![Vec::new(); self.schema.values().len()],
            ..EventTable::default()
        };
    }

    /// Makes room for more events, so that the columns do not move while they grow.
    pub fn reserve(&mut self, events: usize) {
        let EventTable { site, url, kind, time_ms, visitor, .. } = &mut self.table;
        for column in [site, url, kind] {
            column.reserve(events);
        }
        time_ms.reserve(events);
        visitor.reserve(events);
    }

    /// Returns the number of events.
    pub fn len(&self) -> usize {
        self.table.site.len()
    }

    /// Returns true if there are no events.
    pub fn is_empty(&self) -> bool {
        self.table.site.is_empty()
    }

    /// Returns the size of all properties. Unlike other texts, they rarely repeat.
    pub fn property_bytes(&self) -> usize {
        self.property_bytes
    }

    /// Adds the events of a block after the previous ones.
    ///
    /// # Errors
    /// If the block is malformed. Then nothing is added.
    pub fn push(&mut self, block: &v1::Block, shards: ShardCount) -> Result<(), BlockError> {
        let id = BlockId::of(block, shards)?;
        let mut decoded = std::mem::take(&mut self.block);
        let outcome = decoded.read(block, shards);
        if outcome.is_ok() {
            self.push_part(id, &decoded, BlockPart::whole(&decoded));
        }
        self.block = decoded;
        outcome
    }

    /// Adds some events of a block after the previous ones.
    pub fn push_part(&mut self, id: BlockId, block: &DecodedBlock, part: BlockPart) {
        self.push_events(block, &part.events);
        self.push_block(id, block.sealed_at_ms, part.events.len(), part.rejected);
    }

    /// Moves joined blocks to the end of the table. Returns the checksum of their events.
    pub fn push_joined(&mut self, joined: &mut JoinedBlocks) -> EventsChecksum {
        joined.drain(|all, members| {
            let events: Vec<u32> = (0..all.len() as u32).collect();
            self.push_events(all, &events);
            for member in members {
                self.push_block(member.id, member.sealed_at_ms, member.events.len(), Vec::new());
            }
            EventsChecksum::for_events(all, &events)
        })
    }

    fn push_block(&mut self, id: BlockId, sealed_at_ms: i64, events: usize, rejected: Vec<v1::Rejected>) {
        let BlockId { producer, shard, seq } = id;
        let events = events as u32;
        self.table.blocks.push(TableBlock {
            producer,
            shard: shard.get(),
            seq,
            sealed_at_ms,
            events,
            rejected,
        });
    }

    fn push_events(&mut self, block: &DecodedBlock, events: &[u32]) {
        let Self { schema, texts, ids, pages, table, property_bytes, .. } = self;
        ids.clear();
        ids.resize(block.text_count(), NO_ID);
        let mut ids = BlockTexts { block, ids, texts, unknown: Vec::new() };
        let before = table.site.len();
        let capacity = table.site.capacity();
        pages.clear();
        pages.resize(block.pages.len(), TablePage::default());
        let mut has_salts = false;
        let mut used_pages = Vec::new();
        list_unknown(&block.page, events, &mut vec![NO_ID; block.pages.len()], &mut used_pages);
        // The table stores the URL of a salted page without its salt, so `page` interns that one.
        let urls = pick(&block.pages, &used_pages).map(|page| page.url);
        let urls = Vec::from_iter(urls.filter(|&url| unsalted_url(block.text(url)).is_none()));
        ids.intern_column(&urls, &Vec::from_iter(0..urls.len() as u32));
        for page in used_pages.into_iter().map(|page| page as usize) {
            pages[page] = ids.page(block.pages[page]);
            has_salts |= pages[page].salt != 0;
        }
        let event_pages = pick(&block.page, events).map(|page| pages[page as usize]);
        table.site.extend(event_pages.clone().map(|page| page.site));
        table.url.extend(event_pages.clone().map(|page| page.url));
        if has_salts {
            padded(&mut table.salt, before, capacity).extend(event_pages.map(|page| page.salt));
        }
        table.kind.extend(ids.column(&block.kind, events));
        table.time_ms.extend(pick(&block.time_ms, events));
        table.visitor.extend(pick(&block.visitor, events));
        let mut known_columns = 0;
        for dimension in &block.dimensions {
            let Some(at) = schema.dimension_index(&dimension.name) else { continue };
            padded(&mut table.dimensions[at], before, capacity).extend(ids.column(&dimension.ids, events));
            known_columns += 1;
        }
        for value in &block.values {
            let Some(at) = schema.value_index(&value.name) else { continue };
            padded(&mut table.values[at], before, capacity).extend(pick(&value.plus_one, events));
            known_columns += 1;
        }
        if known_columns < block.dimensions.len() + block.values.len() {
            for (at, object) in collect_more(block, events, schema) {
                padded(&mut table.more, before + at, capacity)
                    .push(texts.intern(&Value::Object(object).to_string()));
            }
        }
        if !block.properties.is_empty() {
            padded(&mut table.properties, before, capacity).extend(events.iter().map(|&at| {
                let properties = block.properties.get(at as usize);
                *property_bytes += properties.len();
                texts.intern(properties)
            }));
        }
    }

    /// Adds the events of a table with the same schema after the previous ones.
    pub fn push_table(&mut self, mut other: EventTable) {
        let hashes = Vec::from_iter(other.texts.iter().map(|text| hash_text(text)));
        let hashed = |text: u32| (other.texts[text as usize].as_str(), hashes[text as usize]);
        let mut ids = Vec::with_capacity(hashes.len());
        self.texts.intern_all(&Vec::from_iter(0..hashes.len() as u32), hashed, |_, id| ids.push(id));
        let before = self.len();
        let capacity = self.table.site.capacity();
        let (texts, numbers) = self.table.columns_mut();

        let (their_texts, their_numbers) = other.columns_mut();
        for (mine, theirs) in texts.into_iter().zip(their_texts).filter(|(_, theirs)| !theirs.is_empty()) {
            padded(mine, before, capacity).extend(theirs.iter().map(|&text| ids[text as usize]));
        }
        for (mine, theirs) in numbers.into_iter().zip(their_numbers).filter(|(_, theirs)| !theirs.is_empty())
        {
            padded(mine, before, capacity).append(theirs);
        }
        self.table.time_ms.append(&mut other.time_ms);
        self.table.blocks.append(&mut other.blocks);
    }

    /// Returns the table, with ascending texts. The builder is empty afterwards.
    pub fn take(&mut self) -> EventTable {
        let mut table = self.take_sparse();
        let len = table.time_ms.len();
        table.salt.resize(len, 0);
        table.more.resize(len, 0);
        table.properties.resize(len, 0);
        table
    }

    /// Like [`take`](Self::take), but `salt`, `more` and `properties` may be empty if no event has any.
    pub fn take_sparse(&mut self) -> EventTable {
        let (texts, ranks) = self.texts.ranked();
        let mut table = std::mem::take(&mut self.table);
        self.clear();
        let len = table.time_ms.len();
        let (ids, numbers) = table.columns_mut();
        for column in ids.into_iter().filter(|column| !column.is_empty()) {
            for id in column.iter_mut() {
                *id = ranks[*id as usize];
            }
            column.resize(len, 0);
        }
        for column in numbers.into_iter().filter(|column| !column.is_empty()) {
            column.resize(len, 0);
        }
        table.texts = texts;
        table
    }
}

/// Translator of a block's texts to those of a table. It interns each text when an event first uses it.
struct BlockTexts<'a> {
    block: &'a DecodedBlock,
    /// By text of the block: the id in `texts`, or [`NO_ID`].
    ids: &'a mut [u32],
    texts: &'a mut Dictionary,
    /// Buffer for the new texts of a column.
    unknown: Vec<u32>,
}

impl BlockTexts<'_> {
    /// Returns the ids for the texts of these events.
    fn column(&mut self, texts: &[u32], events: &[u32]) -> impl Iterator<Item = u32> {
        self.intern_column(texts, events);
        let ids = &*self.ids;
        pick(texts, events).map(|text| ids[text as usize])
    }

    fn intern_column(&mut self, column: &[u32], events: &[u32]) {
        let Self { block, ids, texts, unknown } = self;
        list_unknown(column, events, ids, unknown);
        let hashed = |text: u32| (block.text(text), block.text_hashes[text as usize]);
        texts.intern_all(unknown, hashed, |text, id| ids[text as usize] = id);
    }

    #[inline]
    fn id(&mut self, text: u32) -> u32 {
        let id = &mut self.ids[text as usize];
        if *id == NO_ID {
            *id = self.texts.intern_hashed(self.block.text(text), self.block.text_hashes[text as usize]);
        }
        *id
    }

    fn page(&mut self, Page { site, url, .. }: Page) -> TablePage {
        let site = self.id(site);
        let name = self.block.text(url);
        match unsalted_url(name) {
            None => TablePage { site, url: self.id(url), salt: 0 },
            Some(url) => TablePage { site, url: self.texts.intern(url), salt: parse_salt(name, url) },
        }
    }
}

fn pick<T: Copy>(column: &[T], events: &[u32]) -> impl Iterator<Item = T> + Clone {
    events.iter().map(move |&at| column[at as usize])
}

/// Fills a column with zeros up to `len` events, and gives it room for `capacity`.
fn padded<T: Copy + Default>(column: &mut Vec<T>, len: usize, capacity: usize) -> &mut Vec<T> {
    column.reserve(capacity.saturating_sub(column.len()));
    column.resize(len, T::default());
    column
}

/// Returns the salt of a page plus one.
fn parse_salt(page: &str, url: &str) -> u64 {
    page[url.len() + 1..].parse::<u64>().map_or(0, |salt| salt + 1)
}
