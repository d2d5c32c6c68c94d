//! Events of blocks as a table, as the archive stores them.
//!
//! Owns: converting blocks to columns of events and back, and changing these columns.
//! Does not own: the file format (`tidemark-history`).
//!
//! Invariant: blocks that are converted to a table and back have the same identities, events and rejections as before.

use crate::data::block::{BlockError, BlockId, DecodedBlock, DimensionColumn, Page, ProducerId, ValueColumn};
use crate::data::canonical::is_same_site;
use crate::data::dictionary::Dictionary;
use crate::data::hot_keys::{salted_page, unsalted_url};
use crate::data::schema::Schema;
use crate::data::sharding::ShardCount;
use crate::data::slice::{BlockPart, Slicer};
use crate::data::time::{BucketStart, EventTime};
use crate::data::visits::is_mark;
use prost::Message as _;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use tidemark_proto::v1;

const UNKNOWN: u32 = u32::MAX;
/// Names of the two parts of [`EventTable::more`].
const DIMENSIONS: &str = "dimensions";
const VALUES: &str = "values";

/// Events of one or more blocks, by column. Texts are positions in `texts`.
#[derive(Clone, Debug, Default)]
pub struct EventTable {
    /// Texts of all columns. The first one is empty, and means "not set".
    pub texts: Vec<String>,
    /// Site of each event.
    pub site: Vec<u32>,
    /// URL of each event.
    pub url: Vec<u32>,
    /// Salt of each event's page plus one, or 0. Only URLs with a large share of all events have salted pages.
    pub salt: Vec<u64>,
    /// Time of each event in milliseconds since the Unix epoch.
    pub time_ms: Vec<i64>,
    /// Kind of each event.
    pub kind: Vec<u32>,
    /// Hash of each event's visitor, or 0.
    pub visitor: Vec<u64>,
    /// By dimension of the schema: the value of each event. Empty if no event has one.
    pub dimensions: Vec<Vec<u32>>,
    /// By value of the schema: the number of each event plus one, or 0. Empty if no event has one.
    pub values: Vec<Vec<u64>>,
    /// Dimensions and values of each event that the schema lacks, as a JSON object.
    pub more: Vec<u32>,
    /// Properties of each event, as JSON.
    pub properties: Vec<u32>,
    /// The blocks, in the order of their events.
    pub blocks: Vec<TableBlock>,
}

/// Block of an [`EventTable`].
#[derive(Clone, Debug, PartialEq)]
pub struct TableBlock {
    /// Producer of the block.
    pub producer: ProducerId,
    /// Number of its shard.
    pub shard: u32,
    /// Sequence number.
    pub seq: u64,
    /// Time at which it was sealed, in milliseconds since the Unix epoch.
    pub sealed_at_ms: i64,
    /// Number of its events.
    pub events: u32,
    /// Its rejected events.
    pub rejected: Vec<v1::Rejected>,
}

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
#[derive(Clone, Copy, Debug)]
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
        let Self { schema, texts, ids, pages, table, property_bytes, .. } = self;
        let BlockPart { events, rejected } = part;
        ids.clear();
        ids.resize(block.text_count(), UNKNOWN);
        let mut ids = BlockTexts { block, ids, texts };
        let before = table.site.len();
        let capacity = table.site.capacity();
        pages.clear();
        pages.resize(block.pages.len(), TablePage { site: UNKNOWN, url: 0, salt: 0 });
        let mut has_salts = false;
        for page in pick(&block.page, &events).map(|page| page as usize) {
            if pages[page].site == UNKNOWN {
                pages[page] = ids.page(block.pages[page]);
                has_salts |= pages[page].salt != 0;
            }
        }
        let event_pages = pick(&block.page, &events).map(|page| pages[page as usize]);
        table.site.extend(event_pages.clone().map(|page| page.site));
        table.url.extend(event_pages.clone().map(|page| page.url));
        if has_salts {
            padded(&mut table.salt, before, capacity).extend(event_pages.map(|page| page.salt));
        }
        table.kind.extend(pick(&block.kind, &events).map(|text| ids.id(text)));
        table.time_ms.extend(pick(&block.time_ms, &events));
        table.visitor.extend(pick(&block.visitor, &events));
        let mut known_columns = 0;
        for dimension in &block.dimensions {
            let Some(at) = schema.dimension_index(&dimension.name) else { continue };
            padded(&mut table.dimensions[at], before, capacity)
                .extend(pick(&dimension.ids, &events).map(|text| ids.id(text)));
            known_columns += 1;
        }
        for value in &block.values {
            let Some(at) = schema.values().iter().position(|name| *name == value.name) else { continue };
            padded(&mut table.values[at], before, capacity).extend(pick(&value.plus_one, &events));
            known_columns += 1;
        }
        if known_columns < block.dimensions.len() + block.values.len() {
            for (at, object) in more_of(block, &events, schema) {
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
        table.blocks.push(TableBlock {
            producer: id.producer,
            shard: id.shard.get(),
            seq: id.seq,
            sealed_at_ms: block.sealed_at_ms,
            events: events.len() as u32,
            rejected,
        });
    }

    /// Adds the events of a table with the same schema after the previous ones.
    pub fn push_table(&mut self, mut other: EventTable) {
        let ids: Vec<u32> = other.texts.iter().map(|text| self.texts.intern(text)).collect();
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
        table.salt.resize(len, 0);
        table.more.resize(len, 0);
        table.properties.resize(len, 0);
        table.texts = texts;
        table
    }
}

/// Translator of a block's texts to those of a table. It interns each text when an event first uses it.
struct BlockTexts<'a> {
    block: &'a DecodedBlock,
    /// By text of the block: the id in `texts`, or [`UNKNOWN`].
    ids: &'a mut [u32],
    texts: &'a mut Dictionary,
}

impl BlockTexts<'_> {
    #[inline]
    fn id(&mut self, text: u32) -> u32 {
        let id = &mut self.ids[text as usize];
        if *id == UNKNOWN {
            *id = self.texts.intern_hashed(self.block.text(text), self.block.text_hashes[text as usize]);
        }
        *id
    }

    fn page(&mut self, Page { site, url, .. }: Page) -> TablePage {
        let site = self.id(site);
        let name = self.block.text(url);
        match unsalted_url(name) {
            None => TablePage { site, url: self.id(url), salt: 0 },
            Some(url) => TablePage { site, url: self.texts.intern(url), salt: salt_of(name, url) },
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
fn salt_of(page: &str, url: &str) -> u64 {
    page[url.len() + 1..].parse::<u64>().map_or(0, |salt| salt + 1)
}

/// Returns the dimensions and values that the schema lacks, by the position of their event in `events`.
fn more_of(block: &DecodedBlock, events: &[u32], schema: &Schema) -> BTreeMap<usize, Map<String, Value>> {
    let mut more: BTreeMap<usize, Map<String, Value>> = BTreeMap::new();
    let mut add = |at: usize, part: &str, name: &str, value: Value| {
        let part = more.entry(at).or_default().entry(part).or_insert_with(|| json!({}));
        part[name] = value;
    };
    for dimension in
        block.dimensions.iter().filter(|dimension| schema.dimension_index(&dimension.name).is_none())
    {
        let ids = events.iter().map(|&at| dimension.ids[at as usize]).enumerate();
        for (at, text) in ids.filter(|&(_, text)| text != 0) {
            add(at, DIMENSIONS, &dimension.name, block.text(text).into());
        }
    }
    for value in block.values.iter().filter(|value| !schema.reads_value(&value.name)) {
        let values = events.iter().map(|&at| value.plus_one[at as usize]).enumerate();
        for (at, plus_one) in values.filter(|&(_, plus_one)| plus_one != 0) {
            add(at, VALUES, &value.name, (plus_one - 1).into());
        }
    }
    more
}

impl EventTable {
    /// Returns the columns of texts, and those of unsigned numbers.
    fn columns_mut(&mut self) -> (Vec<&mut Vec<u32>>, Vec<&mut Vec<u64>>) {
        let Self { site, url, salt, kind, visitor, dimensions, values, more, properties, .. } = self;
        let texts = [site, url, kind, more, properties].into_iter().chain(dimensions);
        (texts.collect(), [salt, visitor].into_iter().chain(values).collect())
    }

    /// Keeps only these events, in this order. The caller updates the blocks.
    pub fn select(&mut self, events: &[u32]) {
        fn select<T: Copy>(column: &mut Vec<T>, events: &[u32]) {
            if !column.is_empty() {
                *column = events.iter().map(|&at| column[at as usize]).collect();
            }
        }
        select(&mut self.time_ms, events);
        let (texts, numbers) = self.columns_mut();
        for column in texts {
            select(column, events);
        }
        for column in numbers {
            select(column, events);
        }
    }

    /// Removes the events at these positions from their blocks.
    pub fn remove(&mut self, events: &BTreeSet<usize>) {
        let mut first = 0;
        for block in &mut self.blocks {
            let end = first + block.events as usize;
            block.events -= events.range(first..end).count() as u32;
            first = end;
        }
        let kept: Vec<u32> = (0..first).filter(|at| !events.contains(at)).map(|at| at as u32).collect();
        self.select(&kept);
    }

    /// Returns the positions of a visitor's events, and of the site's marks of visits at these times.
    pub fn events_of(
        &self,
        site: &str,
        visitor: u64,
        marks_at: &BTreeSet<i64>,
    ) -> impl Iterator<Item = usize> {
        let text = |id: u32| self.texts[id as usize].as_str();
        let is_their_mark =
            move |at: usize| marks_at.contains(&self.time_ms[at]) && is_mark(text(self.kind[at]));
        (0..self.visitor.len()).filter(move |&at| {
            (self.visitor[at] == visitor || is_their_mark(at)) && is_same_site(text(self.site[at]), site)
        })
    }

    /// Removes from an event what leads to a person: the visitor, the properties, and the time within its bucket.
    pub fn make_anonymous(&mut self, at: usize) {
        self.visitor[at] = 0;
        self.properties[at] = 0;
        self.time_ms[at] =
            BucketStart::containing(EventTime::from_unix_ms(self.time_ms[at])).time().as_unix_ms();
    }

    /// Converts the table to blocks. `schema` has the dimensions and values of the columns.
    ///
    /// # Errors
    /// If columns are shorter than the blocks, or a text is not in the table.
    pub fn to_blocks(&self, schema: &Schema) -> Result<Vec<v1::Block>, &'static str> {
        self.check(schema)?;
        let mut encoder =
            BlockEncoder { table: self, schema, ids: vec![UNKNOWN; self.texts.len()], used: Vec::new() };
        let mut from = 0;
        let block = |block: &TableBlock| {
            let events = from..from + block.events as usize;
            from = events.end;
            let columns = encoder.encode(events, block.rejected.clone())?;
            Ok(v1::Block {
                producer: block.producer.to_wire(),
                shard: block.shard,
                seq: block.seq,
                sealed_at_ms: block.sealed_at_ms,
                event_count: block.events,
                columns: columns.encode_to_vec().into(),
            })
        };
        self.blocks.iter().map(block).collect()
    }

    fn check(&self, schema: &Schema) -> Result<(), &'static str> {
        let len = self.blocks.iter().map(|block| block.events as usize).sum::<usize>();
        let texts = [&self.site, &self.url, &self.kind, &self.more, &self.properties].into_iter();
        let texts = texts.chain(self.dimensions.iter().filter(|column| !column.is_empty()));
        let is_text = |&id: &u32| (id as usize) < self.texts.len();
        let has_texts = texts.into_iter().all(|column| column.len() == len && column.iter().all(is_text));
        let numbers = [&self.salt, &self.visitor]
            .into_iter()
            .chain(self.values.iter().filter(|column| !column.is_empty()));
        let has_numbers = numbers.into_iter().all(|column| column.len() == len) && self.time_ms.len() == len;
        let widths = (self.dimensions.len(), self.values.len());
        if has_texts && has_numbers && widths == (schema.dimensions().len(), schema.values().len()) {
            Ok(())
        } else {
            Err("the columns of its events do not fit together")
        }
    }
}

struct BlockEncoder<'a> {
    table: &'a EventTable,
    schema: &'a Schema,
    /// By text of the table: its id in the current block.
    ids: Vec<u32>,
    /// Texts of the table that the current block uses.
    used: Vec<u32>,
}

impl BlockEncoder<'_> {
    fn encode(
        &mut self,
        events: Range<usize>,
        rejected: Vec<v1::Rejected>,
    ) -> Result<v1::Columns, &'static str> {
        for text in self.used.drain(..) {
            self.ids[text as usize] = UNKNOWN;
        }
        let table = self.table;
        let mut block = DecodedBlock::default();
        block.add_text("");
        let mut pages: HashMap<(u32, u32, u64), u32> = HashMap::new();
        for at in events.clone() {
            let page = (table.site[at], table.url[at], table.salt[at]);
            let page_id = pages.get(&page).copied().unwrap_or_else(|| {
                let site = self.id_of(page.0, &mut block);
                let url = &table.texts[page.1 as usize];
                let url = match page.2.checked_sub(1) {
                    None => self.id_of(page.1, &mut block),
                    Some(salt) => block.add_text(&salted_page(url, salt as u32)),
                };
                block.pages.push(Page { site, url, hash: 0 });
                pages.insert(page, pages.len() as u32);
                pages.len() as u32 - 1
            });
            block.page.push(page_id);
            let kind = self.id_of(table.kind[at], &mut block);
            block.kind.push(kind);
        }
        block.time_ms.extend(&table.time_ms[events.clone()]);
        block.visitor.extend(&table.visitor[events.clone()]);
        for (name, column) in self.schema.dimensions().iter().zip(&table.dimensions) {
            let column = column.get(events.clone()).unwrap_or_default();
            if column.iter().any(|&text| !table.texts[text as usize].is_empty()) {
                let ids = column.iter().map(|&text| self.id_of(text, &mut block)).collect();
                block.dimensions.push(DimensionColumn { name: name.clone(), ids });
            }
        }
        for (name, column) in self.schema.values().iter().zip(&table.values) {
            if let Some(plus_one) = column.get(events.clone()) {
                block.values.push(ValueColumn { name: name.clone(), plus_one: plus_one.to_vec() });
            }
        }
        for (at, &more) in table.more[events.clone()].iter().enumerate() {
            let text = &table.texts[more as usize];
            if !text.is_empty() {
                add_more(&mut block, at, text, events.len())
                    .ok_or("the further dimensions of an event are malformed")?;
            }
        }
        for (at, &properties) in table.properties[events.clone()].iter().enumerate() {
            block.properties.set(at, &table.texts[properties as usize]);
        }
        let all: Vec<usize> = (0..events.len()).collect();
        Ok(Slicer::new(&block).columns(&all, rejected))
    }

    fn id_of(&mut self, text: u32, block: &mut DecodedBlock) -> u32 {
        let text_of = &self.table.texts[text as usize];
        if text_of.is_empty() {
            return 0;
        }
        let id = &mut self.ids[text as usize];
        if *id == UNKNOWN {
            *id = block.add_text(text_of);
            self.used.push(text);
        }
        *id
    }
}

/// Adds the dimensions and values of a JSON object to an event.
fn add_more(block: &mut DecodedBlock, at: usize, text: &str, len: usize) -> Option<()> {
    let more: Map<String, Value> = serde_json::from_str(text).ok()?;
    for (name, value) in more.get(DIMENSIONS).and_then(Value::as_object).into_iter().flatten() {
        let id = block.add_text(value.as_str()?);
        let existing = block.dimensions.iter().position(|dimension| dimension.name == *name);
        let column = existing.unwrap_or_else(|| {
            block.dimensions.push(DimensionColumn { name: name.clone(), ids: vec![0; len] });
            block.dimensions.len() - 1
        });
        block.dimensions[column].ids[at] = id;
    }
    for (name, value) in more.get(VALUES).and_then(Value::as_object).into_iter().flatten() {
        let plus_one = value.as_u64()?.checked_add(1)?;
        let existing = block.values.iter().position(|value| value.name == *name);
        let column = existing.unwrap_or_else(|| {
            block.values.push(ValueColumn { name: name.clone(), plus_one: vec![0; len] });
            block.values.len() - 1
        });
        block.values[column].plus_one[at] = plus_one;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::canonical::KeepParams;
    use crate::data::event::TimeRules;
    use crate::data::hot_keys::HotKeySplitting;
    use crate::data::shard::assign_bucket;
    use crate::data::split::{SplitRules, split_with};
    use crate::data::time::EventTime;
    use bytes::Bytes;
    use proptest::prelude::*;
    use v1::event::{DimensionsEntry, ValuesEntry};

    const NOW_MS: i64 = 1_795_000_200_000;

    /// Returns the blocks of a batch whose frequent URLs are salted.
    fn blocks(events: Vec<v1::Event>) -> Vec<v1::Block> {
        let batch = v1::EventBatch { producer: vec![7; 16].into(), seq: 3, sealed_at_ms: NOW_MS, events };
        let keep_params = KeepParams::default();
        let shards = ShardCount::new(4).unwrap();
        let rules =
            SplitRules { schema: None, keep_params: &keep_params, times: TimeRules::default(), shards };
        let splitting = HotKeySplitting { at_least_events: 4, times_average: 1 };
        split_with(splitting, &batch, &rules, EventTime::from_unix_ms(NOW_MS)).unwrap().blocks
    }

    /// Returns everything that a block says, without the order of its columns and texts.
    fn content(block: &v1::Block) -> (v1::Block, Vec<String>, Vec<v1::Rejected>) {
        let mut decoded = DecodedBlock::default();
        decoded.read(block, ShardCount::new(4).unwrap()).unwrap();
        let events = decoded.to_events().into_iter().map(|mut event| {
            event.dimensions.sort_by(|a, b| a.key.cmp(&b.key));
            event.values.sort_by(|a, b| a.key.cmp(&b.key));
            format!("{event:?}")
        });
        let rejected = v1::Columns::decode(block.columns.clone()).unwrap().rejected;
        (v1::Block { columns: Bytes::new(), ..block.clone() }, events.collect(), rejected)
    }

    fn any_event() -> impl Strategy<Value = v1::Event> {
        let names = prop::sample::select(vec!["country", "device", "plan", "a \"b\"", "shard"]);
        let dimensions = prop::collection::btree_map(names, "[a-ü]{0,3}", 0..4);
        let values = prop::collection::btree_map(
            prop::sample::select(vec!["bytes", "load_ms", "price", "shard"]),
            prop_oneof![0_i64..5, Just(1 << 40)],
            0..4,
        );
        let properties = "(|7|\\{\"order\": [0-9]{1,3}\\})";
        (
            (0_u32..3, 0_u32..4, "(view|buy)?", properties),
            (-400_000_i64..70_000, any::<u64>()),
            dimensions,
            values,
        )
            .prop_map(
                |((site, url, kind, properties), (time_ms, visitor_hash), dimensions, values)| v1::Event {
                    // Site 0 is missing, so its events are rejected.
                    site: if site == 0 { Bytes::new() } else { format!("{site}.example").into() },
                    url: format!("/{url}").into(),
                    time_ms: NOW_MS + time_ms,
                    kind: kind.into(),
                    properties: properties.into(),
                    visitor_hash,
                    dimensions: dimensions
                        .into_iter()
                        .map(|(key, value)| DimensionsEntry { key: key.into(), value: value.into() })
                        .collect(),
                    values: values
                        .into_iter()
                        .map(|(key, value)| ValuesEntry { key: key.into(), value })
                        .collect(),
                    ..v1::Event::default()
                },
            )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn a_part_has_the_events_of_its_bucket(events in prop::collection::vec(any_event(), 1..12), earlier_ms in 0..400_000_i64) {
            for block in blocks(events) {
                let mut decoded = DecodedBlock::default();
                // An earlier seal puts some events into the future.
                decoded.read(&v1::Block { sealed_at_ms: NOW_MS - earlier_ms, ..block }, ShardCount::new(4).unwrap()).unwrap();
                for bucket in decoded.buckets() {
                    let expected = (0..decoded.len() as u32).filter(|&event| assign_bucket(&decoded, event as usize) == Ok(bucket));
                    prop_assert_eq!(BlockPart::in_bucket(&decoded, bucket).events, expected.collect::<Vec<_>>());
                }
            }
        }

        #[test]
        fn blocks_of_a_table_say_what_they_said_before(events in prop::collection::vec(any_event(), 1..60)) {
            let (blocks, schema) = (blocks(events), Arc::new(Schema::default()));
            let mut builder = EventTableBuilder::new(Arc::clone(&schema));
            for block in &blocks { builder.push(block, ShardCount::new(4).unwrap()).unwrap(); }
            let table = builder.take();
            prop_assert!(builder.is_empty() && table.texts.is_sorted());
            prop_assert!(table.texts.iter().all(|text| unsalted_url(text).is_none()));
            let again = table.to_blocks(&schema).unwrap();
            let contents = |blocks: &[v1::Block]| blocks.iter().map(content).collect::<Vec<_>>();
            prop_assert_eq!(contents(&again), contents(&blocks));
        }
    }
}
