//! Decodes many small blocks as one, so that shards and flushes pay once for each column, text and page.

use super::columns_ref::NamedColumn;
use super::group::BlockLabel;
use super::{BlockHead, BlockId, ColumnsRef, DecodedBlock, MAX_BLOCK_COLUMNS, Page, read_lengths};
use crate::data::blocks::sharding::{ShardCount, page_hash};
use crate::data::blocks::slice::is_all_in_bucket;
use crate::data::events::properties::PropertiesColumn;
use crate::data::frames::dictionary::{hash_bytes, hash_text};
use crate::data::time::BucketStart;
use crate::data::wire::{UintColumn, is_same_text};
use std::ops::Range;
use tidemark_proto::v1;

/// Events or pages, and bytes of texts, from which the blocks are full. So many stay in the caches of a core.
const FULL_EVENTS: usize = 1_024;
const FULL_BYTES: usize = 128 << 10;
/// Size of the cache of texts.
const SLOTS: usize = 4_096;

/// Small blocks whose columns are joined. Each keeps its identity.
#[derive(Debug, Default)]
pub struct JoinedBlocks {
    /// Has no time of sealing. Dimensions and values end with the last block that has them.
    all: DecodedBlock,
    members: Vec<JoinedMember>,
    /// By hash: the id of the latest such text, or 0. A text that has lost its slot gets a second id, which only costs a lookup.
    slots: Vec<u16>,
    /// By text: the latest page that has it as its URL, or any other number.
    page_by_url: Vec<u32>,
    /// Hash and position of each text of the current block.
    hashed_texts: Vec<(u64, Range<usize>)>,
    /// By text and by page of the current block: the id in `all`.
    text_ids: Vec<u32>,
    page_ids: Vec<u32>,
    head: BlockHead,
}

#[derive(Debug)]
pub(crate) struct JoinedMember {
    pub(crate) id: BlockId,
    pub(crate) sealed_at_ms: i64,
    /// Positions among the events of all blocks.
    pub(crate) events: Range<u32>,
}

impl JoinedBlocks {
    /// Adds a block if it is small and valid, and all its events count in this bucket. Returns false otherwise.
    pub fn add(&mut self, id: BlockId, block: &v1::Block, shards: ShardCount, bucket: BucketStart) -> bool {
        let Some(columns) = self.head.check(block, shards) else { return false };
        if self.head.0.is_empty() || !is_all_in_bucket(&self.head.0, bucket) {
            return false;
        }
        let label = BlockLabel { id, sealed_at_ms: block.sealed_at_ms, event_count: block.event_count };
        let appended = self.append(label, &columns);
        assert!(appended.is_some(), "a checked block is valid");
        true
    }

    /// Adds a block that a [`BlockHead`] has checked before.
    pub(crate) fn add_checked(&mut self, label: BlockLabel, columns: &[u8]) {
        let appended = ColumnsRef::decode(columns).and_then(|columns| self.append(label, &columns));
        assert!(appended.is_some(), "a checked block is valid");
    }

    /// Returns the number of blocks.
    pub fn block_count(&self) -> usize {
        self.members.len()
    }

    /// Returns true if the blocks must be used before further ones are added.
    pub fn is_full(&self) -> bool {
        let all = &self.all;
        all.len().max(all.pages.len()) >= FULL_EVENTS
            || all.text.len() + all.properties.text_bytes() >= FULL_BYTES
            || all.dimensions.len().max(all.values.len()) > MAX_BLOCK_COLUMNS
    }

    /// Lends all events as one block, with the blocks that they came from. Then removes them, and keeps the buffers.
    pub(crate) fn drain<T>(&mut self, act: impl FnOnce(&DecodedBlock, &[JoinedMember]) -> T) -> T {
        let Self { all, members, .. } = self;
        let len = all.len();
        // Only earlier blocks had the empty ones.
        all.dimensions.retain(|column| !column.ids.is_empty());
        all.values.retain(|column| !column.plus_one.is_empty());
        for column in &mut all.dimensions {
            column.ids.resize(len, 0);
        }
        for column in &mut all.values {
            column.plus_one.resize(len, 0);
        }
        let result = act(all, members);
        self.clear();
        result
    }

    fn clear(&mut self) {
        let Self { all, members, slots, .. } = self;
        members.clear();
        slots.clear();
        all.text.clear();
        all.ends.clear();
        all.text_hashes.clear();
        all.pages.clear();
        all.page.clear();
        all.time_ms.clear();
        all.kind.clear();
        all.visitor.clear();
        all.properties = PropertiesColumn::default();
        for column in &mut all.dimensions {
            column.ids.clear();
        }
        for column in &mut all.values {
            column.plus_one.clear();
        }
    }

    fn append(&mut self, label: BlockLabel, columns: &ColumnsRef<'_>) -> Option<()> {
        self.append_texts(columns)?;
        self.append_pages(columns)?;
        let Self { all, members, text_ids, page_ids, .. } = self;
        let first = all.len();
        let len = label.event_count as usize;
        let text_ids = text_ids.as_slice();
        let text_id = move |id: u64| text_ids[id as usize];
        UintColumn::of(columns.page, len)?.append_to(len, &mut all.page, |page| page_ids[page as usize]);
        UintColumn::of(columns.kind, len)?.append_to(len, &mut all.kind, text_id);
        UintColumn::of(columns.visitor, len)?.append_to(len, &mut all.visitor, |visitor| visitor);
        UintColumn::of(columns.time, len)?.append_to(len, &mut all.time_ms, |offset| columns.time_ms(offset));
        let events = first..first + len;
        append_named(
            &columns.dimensions,
            &events,
            &mut all.dimensions,
            |column| (&mut column.name, &mut column.ids),
            text_id,
        )?;
        append_named(
            &columns.values,
            &events,
            &mut all.values,
            |column| (&mut column.name, &mut column.plus_one),
            |value| value,
        )?;
        if !columns.properties.is_empty() {
            let mut properties = PropertiesColumn::default();
            properties.read(columns.properties, columns.property_lengths, len)?;
            for event in 0..len {
                all.properties.set(first + event, properties.get(event));
            }
        }
        let events = events.start as u32..events.end as u32;
        members.push(JoinedMember { id: label.id, sealed_at_ms: label.sealed_at_ms, events });
        Some(())
    }

    fn append_texts(&mut self, columns: &ColumnsRef<'_>) -> Option<()> {
        let Self { all, slots, hashed_texts, text_ids, .. } = self;
        if slots.is_empty() {
            slots.resize(SLOTS, 0);
            all.add_text("");
            all.text_hashes.push(hash_text(""));
        }
        let slots = &mut slots[..SLOTS];
        let dictionary = str::from_utf8(columns.dictionary).ok()?;
        // Hashing comes first, so that the CPU learns sooner where it has mispredicted a lookup.
        hashed_texts.clear();
        let mut end = 0_usize;
        for length in read_lengths(columns.dictionary_lengths)? {
            let bytes = end..end + length as usize;
            end = bytes.end;
            hashed_texts.push((hash_bytes(&columns.dictionary[bytes.clone()]), bytes));
        }
        text_ids.clear();
        text_ids.resize(hashed_texts.len(), 0);
        // Id 0 means "not set" in all blocks, and no other text may become it.
        for (id, (hash, bytes)) in text_ids[1..].iter_mut().zip(hashed_texts[1..].iter().cloned()) {
            let slot = &mut slots[hash as usize % SLOTS];
            *id = u32::from(*slot);
            let is_known = *id != 0
                && all.text_hashes[*id as usize] == hash
                && is_same_text(all.text_bytes(*id), &columns.dictionary[bytes.clone()]);
            if !is_known {
                *id = all.add_text(dictionary.get(bytes)?);
                all.text_hashes.push(hash);
                *slot = u16::try_from(*id).unwrap_or(0);
            }
        }
        Some(())
    }

    fn append_pages(&mut self, columns: &ColumnsRef<'_>) -> Option<()> {
        let Self { all, page_by_url, text_ids, page_ids, .. } = self;
        page_by_url.resize(page_by_url.len().max(all.text_count()), 0);
        page_ids.clear();
        for (site, url) in read_lengths(columns.page_site)?.zip(read_lengths(columns.page_url)?) {
            let site = text_ids[site as usize];
            let url = text_ids[url as usize];
            let id = &mut page_by_url[url as usize];
            if all.pages.get(*id as usize).is_none_or(|page| (page.site, page.url) != (site, url)) {
                *id = all.pages.len() as u32;
                let hash = page_hash(all.text(site), all.text(url));
                all.pages.push(Page { site, url, hash });
            }
            page_ids.push(*id);
        }
        Some(())
    }
}

/// Appends the dimensions or the values of a block. `fields` returns the name and the cells of a joined column.
fn append_named<C: Default, T: Copy + Default>(
    encoded: &[NamedColumn<'_>],
    events: &Range<usize>,
    columns: &mut Vec<C>,
    fields: impl Fn(&mut C) -> (&mut String, &mut Vec<T>),
    convert: impl Fn(u64) -> T + Copy,
) -> Option<()> {
    // Most blocks have their columns in the same order.
    let mut next = 0;
    for column in encoded {
        let count = columns.len();
        let mut has_name = |at: usize| is_same_text(fields(&mut columns[at]).0.as_bytes(), column.name);
        let at = if next < count && has_name(next) {
            next
        } else {
            (next..count).chain(0..next).find(|&at| has_name(at)).unwrap_or(count)
        };
        if at == count {
            columns.push(C::default());
            column.copy_name(fields(&mut columns[at]).0);
        }
        next = at + 1;
        let (_, cells) = fields(&mut columns[at]);
        if cells.len() < events.start {
            cells.resize(events.start, T::default());
        }
        // The first column of a name holds.
        if cells.len() == events.start {
            UintColumn::of(column.data, events.len())?.append_to(events.len(), cells, convert);
        }
    }
    Some(())
}
