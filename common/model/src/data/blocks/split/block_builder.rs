//! Encodes the events of a shard as the columns of a block.

use super::names::ColumnNames;
use super::reader::{BatchReader, CanonicalPage};
use crate::data::blocks::block::lengths_column;
use crate::data::events::properties::PropertiesColumn;
use crate::data::frames::dictionary::mix;
use crate::data::wire::{id_column, uint_column};
use bytes::Bytes;
use hashbrown::HashTable;
use tidemark_proto::v1;

/// Encoder for the columns of a block. It is reused from shard to shard.
#[derive(Default)]
pub(super) struct BlockBuilder {
    /// By id of a text in the batch: its id in the block plus one, or 0.
    local_texts: Vec<u32>,
    /// Texts of the block, as ids in the batch.
    block_texts: Vec<u32>,
    /// By position of a page in the batch: its position in the block plus one, or 0.
    local_pages: Vec<u32>,
    /// Pages of the block, as positions in the batch.
    block_pages: Vec<u32>,
    /// Pages of the block by site and URL. Two spellings of one URL are one page.
    page_index: HashTable<u32>,
    /// Site and URL of each page, as ids of texts in the block.
    pages: Vec<(u64, u64)>,
}

impl BlockBuilder {
    /// Returns the columns for these events of a batch.
    pub(super) fn build(
        &mut self,
        batch: &BatchReader<'_>,
        events: &[u32],
        rejected: Vec<v1::Rejected>,
    ) -> v1::Columns {
        self.start(batch);
        let first_time = events.iter().map(|&at| batch.events[at as usize].time_ms).min().unwrap_or(0);
        let len = events.len();
        let mut page = vec![0; len];
        let mut time = vec![0; len];
        let mut kind = vec![0; len];
        let mut visitor = vec![0; len];
        let mut dimensions = vec![Vec::new(); batch.dimension_names.len()];
        let mut values = vec![Vec::new(); batch.value_names.len()];
        let mut properties = PropertiesColumn::default();
        for (row, &at) in events.iter().enumerate() {
            let event = &batch.events[at as usize];
            if let Ok(canonical) = &batch.pages[event.page as usize].read {
                page[row] = self.local_page(event.page, canonical);
            }
            time[row] = event.time_ms.abs_diff(first_time);
            kind[row] = self.local(event.kind);
            visitor[row] = event.visitor;
            let before = at.checked_sub(1).map(|before| &batch.events[before as usize]);
            let (dimensions_from, values_from) =
                before.map_or((0, 0), |before| (before.dimensions_end, before.values_end));
            for &(name, text) in &batch.dimensions[dimensions_from as usize..event.dimensions_end as usize] {
                let local = self.local(text);
                set(&mut dimensions[name as usize], len, row, local);
            }
            for &(name, value) in &batch.values[values_from as usize..event.values_end as usize] {
                set(&mut values[name as usize], len, row, value);
            }
            if let Ok(position) = batch.properties.binary_search_by_key(&at, |&(event, _)| event) {
                properties.set(row, batch.properties[position].1);
            }
        }
        let lengths: Vec<u64> =
            self.block_texts.iter().map(|&text| batch.texts.get(text).len() as u64).collect();
        let mut dictionary = String::with_capacity(lengths.iter().sum::<u64>() as usize);
        dictionary.extend(self.block_texts.iter().map(|&text| batch.texts.get(text)));
        let (properties, property_lengths) = properties.to_wire(len);
        v1::Columns {
            dictionary: dictionary.into(),
            dictionary_lengths: lengths_column(&lengths),
            page_site: lengths_column_of(&self.pages, |page| page.0),
            page_url: lengths_column_of(&self.pages, |page| page.1),
            page: id_column(&page),
            base_time_ms: first_time,
            time: uint_column(&time),
            kind: id_column(&kind),
            visitor: uint_column(&visitor),
            dimensions: named_columns(&batch.dimension_names, &dimensions, id_column),
            values: named_columns(&batch.value_names, &values, uint_column),
            rejected,
            properties,
            property_lengths,
            is_reduced: false,
            is_timed_by_receiver: events.iter().any(|&at| batch.events[at as usize].is_timed_by_receiver),
            ..v1::Columns::default()
        }
    }

    fn start(&mut self, batch: &BatchReader<'_>) {
        for &text in &self.block_texts {
            self.local_texts[text as usize] = 0;
        }
        // A page can be in several blocks, because events with ids have blocks of their own.
        for &page in &self.block_pages {
            self.local_pages[page as usize] = 0;
        }
        self.local_texts.resize(batch.texts.len(), 0);
        self.local_pages.resize(batch.pages.len(), 0);
        self.block_texts.clear();
        self.block_pages.clear();
        self.page_index.clear();
        self.pages.clear();
        self.local(0);
    }

    /// Returns the position of a page in the block, to which it is added if it is new.
    fn local_page(&mut self, page: u32, canonical: &CanonicalPage) -> u32 {
        if let Some(id) = self.local_pages[page as usize].checked_sub(1) {
            return id;
        }
        let site = u64::from(self.local(canonical.site));
        let url = u64::from(self.local(canonical.url));
        let pages = &mut self.pages;
        let hash_of = |(site, url): (u64, u64)| mix(mix(site) ^ url);
        let hash = hash_of((site, url));
        let local = match self.page_index.find(hash, |&local| pages[local as usize] == (site, url)) {
            Some(&local) => local,
            None => {
                let local = pages.len() as u32;
                pages.push((site, url));
                self.page_index.insert_unique(hash, local, |&local| hash_of(pages[local as usize]));
                local
            }
        };
        self.local_pages[page as usize] = local + 1;
        self.block_pages.push(page);
        local
    }

    /// Returns the id of a text in the block, to which it is added if it is new.
    fn local(&mut self, text: u32) -> u32 {
        let local = &mut self.local_texts[text as usize];
        if *local == 0 {
            self.block_texts.push(text);
            *local = self.block_texts.len() as u32;
        }
        *local - 1
    }
}

/// Sets one row of a column. The column stays empty until a row is set.
fn set<T: Clone + Default>(column: &mut Vec<T>, len: usize, row: usize, value: T) {
    if column.is_empty() {
        column.resize(len, T::default());
    }
    column[row] = value;
}

fn lengths_column_of(pages: &[(u64, u64)], part: impl Fn(&(u64, u64)) -> u64) -> Bytes {
    if pages.is_empty() {
        return Bytes::new();
    }
    lengths_column(&pages.iter().map(part).collect::<Vec<_>>())
}

fn named_columns<T>(
    names: &ColumnNames<'_>,
    columns: &[Vec<T>],
    encode: impl Fn(&[T]) -> Bytes,
) -> Vec<v1::Column> {
    let mut named = Vec::with_capacity(columns.len());
    for (name, column) in names.iter().zip(columns).filter(|(_, column)| !column.is_empty()) {
        let data = encode(column);
        if !data.is_empty() {
            named.push(v1::Column { name: name.to_owned(), data });
        }
    }
    named
}
