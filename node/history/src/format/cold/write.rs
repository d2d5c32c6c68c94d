//! Writes cold tables.

use super::codec::Encoder;
use super::column::pack;
use super::footer::{
    Chunk, EventColumn, FieldPart, FooterMessage, IndexMessage, MAGIC, SectionIndex, SiteMessage,
    SliceMessage, SummaryMessage,
};
use super::rare::RareEvents;
use super::section::{COUNTED, DUPLICATE, LATE, NEWEST, REJECTED, TEXTS_PER_PART, Texts, VisitorList};
use super::slice::{Events, KIND, Slice, URL, field_count, has_totals};
use super::stories::{StoryCounter, VIEW, encode_column, publication_field};
use super::summary::{NAMES_PER_SLICE, Summary};
use super::totals::grouping::pack_sets;
use super::totals::optional::{OptionalTotals, is_busy};
use super::totals::{TOTALS_FROM_EVENTS, Totals};
use crate::format::{EncodedSegment, WriteError};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::begins_with_date;
use xxhash_rust::xxh3::xxh3_64;

/// Number of events from which a compressed block ends. It has whole slices, and a reader decodes all of them.
const BLOCK_EVENTS: usize = 32_768;

/// Size up to which a section is read as a whole. Transferring this many bytes takes as long as a request to an object store.
const SMALL_SECTION_BYTES: usize = 256 << 10;

/// Sizes from which the parts of a chunk can be read one by one.
#[derive(Clone, Copy)]
pub(crate) struct Layout {
    /// Events of a slice.
    pub(super) packed_from_events: usize,
    /// Texts of a field.
    pub(super) parts_from_texts: usize,
}

impl Layout {
    pub(crate) const PACKED: Self = Self { packed_from_events: 4_096, parts_from_texts: TEXTS_PER_PART + 1 };
}

/// Writer of a cold table. It holds the compressed file in memory, and the texts and totals of one site.
pub(crate) struct ColdWriter {
    schema: Arc<Schema>,
    shards: ShardCount,
    layout: Layout,
    encoder: Encoder,
    file: Vec<u8>,
    sites: Vec<SiteMessage>,
    section: Option<SectionWriter>,
    buckets: BTreeSet<BucketStart>,
    /// Lower in the seeds of the fuzzer, whose tables must be small.
    pub(super) names_per_slice: usize,
}

impl ColdWriter {
    pub(crate) fn new(schema: &Arc<Schema>, shards: ShardCount, layout: Layout) -> Result<Self, WriteError> {
        Ok(Self {
            schema: Arc::clone(schema),
            shards,
            layout,
            encoder: Encoder::new()?,
            file: Vec::new(),
            sites: Vec::new(),
            section: None,
            buckets: BTreeSet::new(),
            names_per_slice: NAMES_PER_SLICE,
        })
    }

    pub(crate) const fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// Returns whether the next slice can be of this site: sites ascend.
    pub(crate) fn accepts(&self, site: &str) -> bool {
        self.section.as_ref().is_none_or(|section| section.site.name.as_str() <= site)
    }

    /// Adds a slice. A large one gets totals.
    pub(crate) fn push(&mut self, site: &str, mut slice: Slice) -> Result<(), WriteError> {
        assert!(self.accepts(site), "sites ascend");
        if self.section.as_ref().is_some_and(|section| section.site.name != site) {
            self.finish_section()?;
        }
        if slice.totals.is_none() && slice.head.events >= TOTALS_FROM_EVENTS {
            slice.totals = Totals::of(&slice, &self.schema);
        }
        self.buckets.extend(slice.facts.keys().copied().chain(slice.erased_buckets()));
        let section = self.section.get_or_insert_with(|| SectionWriter::new(site, &self.schema, self.layout));
        section.push(&slice, &self.schema, &mut self.encoder)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.file.len() + self.section.as_ref().map_or(0, SectionWriter::memory_bytes)
    }

    pub(crate) fn event_count(&self) -> u64 {
        self.site_entries().map(|site| site.events).sum()
    }

    pub(crate) fn sites(&self) -> impl Iterator<Item = &str> {
        self.site_entries().map(|site| site.name.as_str())
    }

    fn site_entries(&self) -> impl Iterator<Item = &SiteMessage> {
        self.sites.iter().chain(self.section.as_ref().map(|section| &section.site))
    }

    /// Returns the table, and the buckets of its events and facts.
    pub(crate) fn finish(mut self) -> Result<(EncodedSegment, BTreeSet<BucketStart>), WriteError> {
        self.finish_section()?;
        let events = self.event_count();
        let footer = FooterMessage {
            shard_count: self.shards.get(),
            dimensions: self.schema.dimensions().to_vec(),
            measures: self.schema.measures().iter().map(ToString::to_string).collect(),
            sites: self.sites,
        };
        let footer = footer.encode_to_vec();
        self.file.extend_from_slice(&footer);
        self.file.extend((footer.len() as u32).to_le_bytes());
        self.file.extend(MAGIC);
        Ok((EncodedSegment::of(self.file, events), self.buckets))
    }

    fn finish_section(&mut self) -> Result<(), WriteError> {
        if let Some(section) = self.section.take() {
            self.sites.push(section.finish(
                &self.schema,
                self.names_per_slice,
                &mut self.encoder,
                &mut self.file,
            )?);
        }
        Ok(())
    }
}

struct SectionWriter {
    layout: Layout,
    site: SiteMessage,
    slices: Vec<SliceMessage>,
    /// By field. Keys are ids of these until the section is finished.
    texts: Vec<Dictionary>,
    /// By measure.
    site_totals: Vec<MeasureColumn>,
    site_total_rows: u32,
    /// Not set after a slice without events.
    stories: Option<StoryCounter>,
    /// Numbers of the chunks that still grow.
    open: BTreeMap<Chunk, Vec<u64>>,
    encoded: BTreeMap<Chunk, Vec<u8>>,
    block: u32,
    block_events: usize,
}

impl SectionWriter {
    fn new(site: &str, schema: &Schema, layout: Layout) -> Self {
        let mut unset = Dictionary::default();
        unset.intern("");
        Self {
            layout,
            site: SiteMessage { name: site.to_owned(), ..SiteMessage::default() },
            slices: Vec::new(),
            texts: vec![unset; field_count(schema)],
            site_totals: schema
                .measures()
                .iter()
                .map(|measure| MeasureColumn::new(&measure.aggregate))
                .collect(),
            site_total_rows: 0,
            stories: Some(StoryCounter::new(schema)),
            open: BTreeMap::new(),
            encoded: BTreeMap::new(),
            block: 0,
            block_events: 0,
        }
    }

    fn memory_bytes(&self) -> usize {
        self.texts.iter().map(Dictionary::heap_bytes).sum::<usize>()
            + self.stories.as_ref().map_or(0, StoryCounter::memory_bytes)
            + self.open.values().map(|numbers| size_of_val(numbers.as_slice())).sum::<usize>()
            + self.encoded.values().map(Vec::len).sum::<usize>()
    }

    fn chunk(&mut self, chunk: Chunk) -> &mut Vec<u64> {
        self.open.entry(chunk).or_default()
    }

    fn push(&mut self, slice: &Slice, schema: &Schema, encoder: &mut Encoder) -> Result<(), WriteError> {
        self.site.events += slice.head.events as u64;
        self.site.has_hashes |= slice.head.has_hashes();
        let mut ids: Vec<Vec<u32>> = Vec::new();
        for (field, keys) in slice.keys.iter().enumerate() {
            ids.push(keys.iter().map(|key| self.texts[field].intern(key)).collect());
            self.chunk(Chunk::Field(field as u8, FieldPart::Keys))
                .extend(ids[field].iter().map(|&id| u64::from(id)));
        }
        match (&mut self.stories, &slice.events) {
            (Some(stories), Some(events)) => {
                let view = slice.keys[KIND].iter().position(|kind| kind == VIEW);
                stories.add(slice.head.events, view, &events.keys, &ids);
            }
            (stories, _) => *stories = None,
        }
        let fact_rows = self.push_facts(slice);
        if let Some(totals) = &slice.totals {
            self.push_totals(totals, schema);
        }
        let is_packed = slice.events.is_some() && slice.head.events >= self.layout.packed_from_events;
        if is_packed {
            self.close_block(encoder)?;
        }
        let block = slice.events.as_ref().map(|events| self.push_events(slice, events, is_packed));
        let keys = slice.keys.iter().map(|keys| keys.len() as u32).collect();
        let mut message = SliceMessage::new(&slice.head, keys, fact_rows, block, slice.totals.is_some());
        message.is_packed = is_packed;
        message.has_plain_buckets = is_packed;
        if let Some(rare) = RareEvents::choose(slice) {
            message.common_kinds = rare.common_kinds;
            message.rare_events = rare.len as u32;
            for (column, numbers) in rare.columns {
                self.chunk(Chunk::Rare(column)).extend(numbers);
            }
        }
        for totals in OptionalTotals::choose(slice, schema) {
            match (totals.grouping.by_bucket, totals.grouping.field) {
                (true, Some(field)) => message.bucket_fields.push(field as u32),
                (true, None) => {
                    message.has_bucket_sums = true;
                    message.has_bucket_sketches = is_busy(&slice.head);
                }
                (false, field) => message.sketched_fields.extend(field.map(|field| field as u32)),
            }
            self.push_optional_totals(totals, encoder)?;
        }
        self.slices.push(message);
        if is_packed {
            self.pack_columns();
        }
        if is_packed || self.block_events >= BLOCK_EVENTS {
            self.close_block(encoder)?;
        }
        Ok(())
    }

    /// Packs the chunks of the block that have a number for each event.
    fn pack_columns(&mut self) {
        use EventColumn::{Bucket, Key, Value, Visitor};
        let is_column =
            |chunk: &Chunk| matches!(chunk, Chunk::Events(Visitor | Bucket | Key(1..) | Value(_), _));
        for (chunk, numbers) in self.open.extract_if(.., |chunk, _| is_column(chunk)) {
            self.encoded.insert(chunk, pack(&numbers));
        }
    }

    fn close_block(&mut self, encoder: &mut Encoder) -> Result<(), WriteError> {
        self.close_chunks(encoder, |chunk| matches!(chunk, Chunk::Events(..)))?;
        self.block += 1;
        self.block_events = 0;
        Ok(())
    }

    /// Returns the number of rows.
    fn push_facts(&mut self, slice: &Slice) -> usize {
        let mut rows = Vec::new();
        for (&bucket, facts) in &slice.facts {
            let newest = facts.newest_event_ms.map_or(0, |time| time.abs_diff(bucket.time().as_unix_ms()));
            let numbers = [
                (COUNTED, facts.counted),
                (LATE, facts.late),
                (DUPLICATE, facts.duplicate),
                (NEWEST, newest),
            ];
            let rejected = facts.rejected.iter().map(|(&reason, &events)| (REJECTED + reason as u64, events));
            let numbers = numbers.into_iter().chain(rejected).filter(|(_, number)| *number > 0);
            rows.extend(numbers.map(|(kind, number)| [slice.head.offset_of(bucket).into(), kind, number]));
        }
        for column in 0..3 {
            self.chunk(Chunk::Facts(column as u8)).extend(rows.iter().map(|row| row[column]));
        }
        rows.len()
    }

    fn push_totals(&mut self, totals: &Totals, schema: &Schema) {
        for (measure, totals) in totals.0.iter().enumerate() {
            self.site_totals[measure].resize(self.site_total_rows as usize + 1);
            self.site_totals[measure].merge_rows(&totals.site, &[self.site_total_rows]);
            for (field, numbers) in
                totals.by_key.iter().enumerate().filter(|&(field, _)| has_totals(field, schema))
            {
                self.chunk(Chunk::Field(field as u8, FieldPart::Totals(measure as u8))).extend(numbers);
            }
        }
        self.site_total_rows += 1;
    }

    fn push_optional_totals(
        &mut self,
        totals: OptionalTotals,
        encoder: &mut Encoder,
    ) -> Result<(), WriteError> {
        let field = totals.grouping.field.map(|field| field as u8);
        let mut first_row = 0;
        if totals.grouping.by_bucket {
            first_row = self.chunk(Chunk::BucketEvents(field)).len() as u32;
            self.chunk(Chunk::BucketEvents(field)).extend(totals.events);
        }
        for (measure, column) in totals.measures {
            let bytes = match column {
                MeasureColumn::Integers(sums) => {
                    self.chunk(Chunk::BucketSums(field, measure as u8)).extend(sums);
                    continue;
                }
                MeasureColumn::Uniques(sets) => pack_sets(&sets),
                column => encoder.bytes(&column.to_wire().encode_to_vec())?,
            };
            let chunk = match field.filter(|_| !totals.grouping.by_bucket) {
                Some(field) => Chunk::KeySketches(field, measure as u8, self.site_total_rows - 1),
                None => Chunk::BucketSketches(field, measure as u8, first_row),
            };
            self.encoded.insert(chunk, bytes);
        }
        Ok(())
    }

    /// Returns the block of the events.
    fn push_events(&mut self, slice: &Slice, events: &Events, is_packed: bool) -> u32 {
        let block = self.block;
        let before = self.block_events;
        self.block_events += slice.head.events;
        let chunk = |column| Chunk::Events(column, block);

        let mut runs = vec![0; slice.keys[URL].len()];
        for event in 0..slice.head.events {
            runs[events.key(URL, event)] += 1;
        }
        self.chunk(chunk(EventColumn::Key(URL as u8))).extend(runs);
        if is_packed && !events.list.is_empty() {
            self.encoded.insert(chunk(EventColumn::List), VisitorList::encode(&events.list));
        } else {
            self.chunk(chunk(EventColumn::List)).extend(&events.list);
        }

        let mut highest = 0;
        self.chunk(chunk(EventColumn::Visitor)).extend(events.visitor.iter().map(|&number| match number {
            0 => 0,
            _ if number > highest => {
                debug_assert_eq!(number, highest + 1, "visitors are numbered by their first event");
                highest = number;
                1
            }
            _ => u64::from(highest - number) + 2,
        }));
        let buckets = slice.head.bucket_count();
        let mut previous = 0;
        self.chunk(chunk(EventColumn::Bucket)).extend(events.bucket.iter().map(|&bucket| {
            u64::from(if is_packed {
                bucket
            } else {
                (bucket + buckets - std::mem::replace(&mut previous, bucket)) % buckets
            })
        }));

        for (field, keys) in events.keys.iter().enumerate().skip(URL + 1).filter(|(_, keys)| !keys.is_empty())
        {
            let numbers = self.chunk(chunk(EventColumn::Key(field as u8)));
            numbers.resize(before, 0);
            numbers.extend(keys.iter().map(|&key| u64::from(key)));
            // All wide columns together would take twice the memory of the slice.
            if is_packed {
                self.pack_columns();
            }
        }
        for (value, values) in events.values.iter().enumerate().filter(|(_, values)| !values.is_empty()) {
            let numbers = self.chunk(chunk(EventColumn::Value(value as u8)));
            numbers.resize(before, 0);
            numbers.extend(values);
        }
        block
    }

    fn close_chunks(
        &mut self,
        encoder: &mut Encoder,
        is_full: impl Fn(&Chunk) -> bool,
    ) -> Result<(), WriteError> {
        for (chunk, mut numbers) in self.open.extract_if(.., |chunk, _| is_full(chunk)) {
            // The last slices of the block may lack the column.
            if let Chunk::Events(EventColumn::Key(1..) | EventColumn::Value(_), _) = chunk {
                numbers.resize(self.block_events, 0);
            }
            self.encoded.insert(chunk, encoder.numbers(&numbers)?);
        }
        Ok(())
    }

    /// Sorts the texts of a field, and turns its keys into distances between their positions. Returns the position of each id.
    fn close_texts(&mut self, field: usize, encoder: &mut Encoder) -> Result<Vec<u32>, WriteError> {
        let dictionary = &self.texts[field];
        let ids = dictionary.sorted_ids();
        let mut positions = vec![0_u32; ids.len()];
        for (position, &id) in (0..).zip(&ids) {
            positions[id as usize] = position;
        }
        if ids.len() > 1 {
            let texts: Vec<&str> = ids.iter().map(|&id| dictionary.get(id)).collect();
            let has_parts = texts.len() >= self.layout.parts_from_texts;
            let bytes = if has_parts { Texts::encode(&texts, encoder)? } else { encoder.texts(&texts)? };
            self.encoded.insert(Chunk::Field(field as u8, FieldPart::Texts), bytes);
        }
        let mut keys = self.open.entry(Chunk::Field(field as u8, FieldPart::Keys)).or_default().iter_mut();
        for slice in &self.slices {
            let mut previous = 0;
            for key in keys.by_ref().take(slice.key_count(field)) {
                let position = u64::from(positions[*key as usize]);
                *key = position - std::mem::replace(&mut previous, position);
            }
        }
        Ok(positions)
    }

    fn add_summary(
        &mut self,
        positions: &[Vec<u32>],
        names_per_slice: usize,
        encoder: &mut Encoder,
    ) -> Result<Option<SummaryMessage>, WriteError> {
        let mut pages = vec![""; positions[URL].len()];
        for (id, &position) in (0..).zip(&positions[URL]) {
            pages[position as usize] = self.texts[URL].get(id);
        }
        let Some(summary) = Summary::new(&self.site.name, &pages, &self.slices, &self.open, names_per_slice)
        else {
            return Ok(None);
        };
        self.encoded.insert(Chunk::Field(URL as u8, FieldPart::Hashes), summary.hashes);
        self.encoded.insert(Chunk::Field(URL as u8, FieldPart::Names), encoder.texts(&summary.names)?);
        self.open.extend(summary.numbers);
        let texts = &self.texts;
        let stories = self.stories.take().and_then(|counter| {
            counter.finish(|field, id| positions[field][id as usize], |field, id| texts[field].get(id))
        });
        let stories = stories.unwrap_or_default();
        for (column, numbers) in stories.iter().enumerate() {
            self.encoded
                .insert(Chunk::Stories(column as u8), encoder.numbers(&encode_column(column, numbers))?);
        }
        Ok(Some(SummaryMessage { stories: stories[0].len() as u32, ..summary.message }))
    }

    /// Appends the section to a file. Returns its entry for the footer.
    fn finish(
        mut self,
        schema: &Schema,
        names_per_slice: usize,
        encoder: &mut Encoder,
        file: &mut Vec<u8>,
    ) -> Result<SiteMessage, WriteError> {
        let mut positions = Vec::new();
        for field in 0..self.texts.len() {
            positions.push(self.close_texts(field, encoder)?);
        }
        let mut summary = self.add_summary(&positions, names_per_slice, encoder)?;
        if let Some((summary, field)) = summary.as_mut().zip(publication_field(schema)) {
            summary.sorts_by_date = self.texts[field].iter().all(begins_with_date);
        }
        self.close_chunks(encoder, |_| true)?;
        for (measure, column) in (0..).zip(&self.site_totals).filter(|_| self.site_total_rows > 0) {
            self.encoded
                .insert(Chunk::SiteTotals(measure), encoder.bytes(&column.to_wire().encode_to_vec())?);
        }
        self.encoded.retain(|_, bytes| !bytes.is_empty());

        let start = file.len();
        let is_small = self.encoded.values().map(Vec::len).sum::<usize>() <= SMALL_SECTION_BYTES;
        let mut index = IndexMessage { slices: self.slices, summary, ..IndexMessage::default() };
        for (chunk, bytes) in self.encoded {
            index.chunks.push(chunk.number());
            index.sizes.push(bytes.len() as u64);
            index.checksums.extend((!is_small).then(|| xxh3_64(&bytes)));
            file.extend(bytes);
        }
        let index = index.encode_to_vec();
        if SectionIndex::decode(&index, &(start as u64..file.len() as u64), schema).is_err() {
            return Err(WriteError::Rows("readers would refuse the index of a site"));
        }
        if is_small {
            file.extend_from_slice(&index);
            self.site.index_bytes = index.len() as u64;
            self.site.checksum = xxh3_64(&file[start..]);
        } else {
            self.site.index = index.into();
        }
        Ok(SiteMessage { size_bytes: (file.len() - start) as u64, ..self.site })
    }
}
