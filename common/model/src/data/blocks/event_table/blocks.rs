//! Converts a table back to blocks.

use super::more::{MALFORMED, add_more};
use super::{EventTable, TableBlock, UNKNOWN};
use crate::data::blocks::block::{DecodedBlock, DimensionColumn, Page, ValueColumn};
use crate::data::blocks::hot_keys::salted_page;
use crate::data::blocks::slice::Slicer;
use crate::data::schema::Schema;
use prost::Message as _;
use std::collections::HashMap;
use std::ops::Range;
use tidemark_proto::v1;

impl EventTable {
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

    pub(super) fn check(&self, schema: &Schema) -> Result<(), &'static str> {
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
                let site = self.intern(page.0, &mut block);
                let url = &table.texts[page.1 as usize];
                let url = match page.2.checked_sub(1) {
                    None => self.intern(page.1, &mut block),
                    Some(salt) => block.add_text(&salted_page(url, salt as u32)),
                };
                block.pages.push(Page { site, url, hash: 0 });
                pages.insert(page, pages.len() as u32);
                pages.len() as u32 - 1
            });
            block.page.push(page_id);
            let kind = self.intern(table.kind[at], &mut block);
            block.kind.push(kind);
        }
        block.time_ms.extend(&table.time_ms[events.clone()]);
        block.visitor.extend(&table.visitor[events.clone()]);
        for (name, column) in self.schema.dimensions().iter().zip(&table.dimensions) {
            let column = column.get(events.clone()).unwrap_or_default();
            if column.iter().any(|&text| !table.texts[text as usize].is_empty()) {
                let ids = column.iter().map(|&text| self.intern(text, &mut block)).collect();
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
                add_more(&mut block, at, text, events.len()).ok_or(MALFORMED)?;
            }
        }
        for (at, &properties) in table.properties[events.clone()].iter().enumerate() {
            block.properties.set(at, &table.texts[properties as usize]);
        }
        let all: Vec<usize> = (0..events.len()).collect();
        Ok(Slicer::new(&block).columns(&all, rejected))
    }

    fn intern(&mut self, text: u32, block: &mut DecodedBlock) -> u32 {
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
