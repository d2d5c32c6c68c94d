//! Hashes the events of a table as their blocks would, but each text only once.

use super::{EventTable, MoreObject, TableBlock};
use crate::data::blocks::block::{MAX_BLOCK_EVENTS, is_kind, is_spelling, rejected_bucket};
use crate::data::blocks::checksum::{
    EventsChecksum, dimension_cell, kind_cell, properties_cell, time_cell, value_cell, visitor_cell,
};
use crate::data::blocks::hot_keys::salted_page;
use crate::data::blocks::sharding::page_hash;
use crate::data::events::event::MAX_DIMENSION_BYTES;
use crate::data::frames::dictionary::hash_text;
use crate::data::schema::Schema;
use crate::data::web::canonical::fits_block;
use foldhash::fast::RandomState;
use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Range;

/// Hashes of an [`EventTable`].
#[derive(Debug)]
pub struct TableHashes {
    /// By text: its [`hash_text`], or that of the empty text if it is too long for a dimension.
    pub counted_texts: Vec<u64>,
    /// By event: its [`page_hash`].
    pub pages: Vec<u64>,
    /// By event.
    cells: Vec<u64>,
}

impl TableHashes {
    /// Returns the checksum of some events.
    pub fn checksum(&self, events: Range<usize>) -> EventsChecksum {
        EventsChecksum::from_cells(&self.cells[events])
    }
}

impl EventTable {
    /// Hashes all events. `schema` has the dimensions and values of the columns.
    ///
    /// # Errors
    /// If the table has no [blocks](Self::to_blocks), or no node would read them.
    pub fn hashes(&self, schema: &Schema) -> Result<TableHashes, &'static str> {
        self.check(schema)?;
        self.check_blocks()?;
        let mut texts = Vec::from_iter(self.texts.iter().map(|text| hash_text(text)));
        let pages = self.page_hashes().ok_or("a page is malformed")?;
        let mut cells = pages.clone();
        add_column(&mut cells, &self.time_ms, time_cell);
        add_column(&mut cells, &self.kind, |kind| kind_cell(texts[kind as usize]));
        add_column(&mut cells, &self.visitor, visitor_cell);
        add_column(&mut cells, &self.properties, |text| properties_cell(&self.texts[text as usize]));
        for (name, column) in schema.dimensions().iter().zip(&self.dimensions) {
            let cell = dimension_cell(name);
            add_column(&mut cells, column, |text| cell(texts[text as usize]));
        }
        for (name, column) in schema.values().iter().zip(&self.values) {
            add_column(&mut cells, column, value_cell(name));
        }
        let more = self.read_more(MoreObject::cells).ok_or(super::more::MALFORMED)?;
        add_column(&mut cells, &more, |cells| cells);
        for (hash, _) in
            texts.iter_mut().zip(&self.texts).filter(|(_, text)| text.len() > MAX_DIMENSION_BYTES)
        {
            *hash = hash_text("");
        }
        Ok(TableHashes { counted_texts: texts, pages, cells })
    }

    /// Returns the URL of an event, with its salt.
    pub fn page(&self, event: usize) -> Cow<'_, str> {
        let url = &self.texts[self.url[event] as usize];
        self.salt[event].checked_sub(1).map_or(url.into(), |salt| salted_page(url, salt as u32).into())
    }

    /// Returns `None` if a page is malformed.
    fn page_hashes(&self) -> Option<Vec<u64>> {
        let mut by_page = HashMap::with_hasher(RandomState::default());
        let mut hashes = Vec::with_capacity(self.site.len());
        for (event, &site) in self.site.iter().enumerate() {
            let hash = by_page.entry((site, self.url[event], self.salt[event])).or_insert_with(|| {
                let site = &self.texts[site as usize];
                let page = self.page(event);
                (is_spelling(site) && fits_block(&page)).then(|| page_hash(site, &page))
            });
            hashes.push((*hash)?);
        }
        Some(hashes)
    }

    fn check_blocks(&self) -> Result<(), &'static str> {
        let is_readable = |block: &TableBlock| {
            block.rejected.len().max(block.events as usize) <= MAX_BLOCK_EVENTS
                && block.rejected.iter().all(|rejected| rejected_bucket(rejected).is_some())
        };
        let has_kinds = self.kind.iter().all(|&kind| is_kind(&self.texts[kind as usize]));
        (has_kinds && self.blocks.iter().all(is_readable)).then_some(()).ok_or("a block is malformed")
    }
}

fn add_column<T: Copy>(cells: &mut [u64], column: &[T], cell: impl Fn(T) -> u64) {
    for (cells, &entry) in cells.iter_mut().zip(column) {
        *cells ^= cell(entry);
    }
}
