//! Small blocks whose columns are joined, so that they are counted in one pass.
//!
//! Owns: appending the texts, pages and events of a block.
//! Does not own: deciding if a block counts (`shard::group`).

use super::{BlockId, DecodedBlock, DimensionColumn, Page, ValueColumn};
use crate::data::events::properties::PropertiesColumn;
use std::ops::Range;

/// Decoded blocks of one shard. Each keeps its identity.
#[derive(Debug, Default)]
pub struct BlockGroup {
    /// A text or page occurs once for each block. Dimensions and values end with the last block that has them.
    joined: DecodedBlock,
    members: Vec<GroupMember>,
    run: Run,
}

/// Dimensions and values of the last members, which have the same names. A group leaves the CPU caches between two blocks, so appending to each
/// column would cost several cache misses.
#[derive(Debug, Default)]
struct Run {
    members: usize,
    /// Each name follows its length.
    names: Vec<u8>,
    /// Position of each column in the joined block.
    dimensions: Vec<usize>,
    values: Vec<usize>,
    /// By member, column and event.
    ids: Vec<u32>,
    numbers: Vec<u64>,
}

impl Run {
    fn fits(&self, block: &DecodedBlock) -> bool {
        let mut rest = self.names.as_slice();
        self.members > 0
            && (self.dimensions.len(), self.values.len()) == (block.dimensions.len(), block.values.len())
            && column_names(block).all(|name| {
                rest.split_off_first() == Some(&(name.len() as u8))
                    && rest.split_off(..name.len()) == Some(name)
            })
    }

    fn begin(&mut self, block: &DecodedBlock, joined: &mut DecodedBlock) {
        self.names.clear();
        for name in column_names(block) {
            self.names.push(name.len() as u8);
            self.names.extend_from_slice(name);
        }
        for (at, DimensionColumn { name, .. }) in block.dimensions.iter().enumerate() {
            self.dimensions.push(find_or_add(&mut joined.dimensions, at, name, |column| &mut column.name));
        }
        for (at, ValueColumn { name, .. }) in block.values.iter().enumerate() {
            self.values.push(find_or_add(&mut joined.values, at, name, |column| &mut column.name));
        }
    }

    /// Moves the cells to their columns.
    fn end(&mut self, members: &[GroupMember], joined: &mut DecodedBlock) {
        let members = &members[members.len() - self.members..];
        for (at, &column) in self.dimensions.iter().enumerate() {
            gather(&self.ids, members, at, self.dimensions.len(), &mut joined.dimensions[column].ids);
        }
        for (at, &column) in self.values.iter().enumerate() {
            gather(&self.numbers, members, at, self.values.len(), &mut joined.values[column].plus_one);
        }
        self.members = 0;
        self.dimensions.clear();
        self.values.clear();
        self.ids.clear();
        self.numbers.clear();
    }
}

fn column_names(block: &DecodedBlock) -> impl Iterator<Item = &[u8]> {
    let dimensions = block.dimensions.iter().map(|column| column.name.as_bytes());
    dimensions.chain(block.values.iter().map(|column| column.name.as_bytes()))
}

/// Appends one of the `width` columns of a run.
fn gather<T: Copy + Default>(
    cells: &[T],
    members: &[GroupMember],
    at: usize,
    width: usize,
    column: &mut Vec<T>,
) {
    let Some(first) = members.first() else { return };
    column.resize(first.events.start as usize, T::default());
    let mut start = 0;
    for member in members {
        let len = member.events.len();
        column.extend_from_slice(&cells[start + at * len..][..len]);
        start += width * len;
    }
}

#[derive(Debug)]
pub(crate) struct GroupMember {
    pub(crate) id: BlockId,
    pub(crate) sealed_at_ms: i64,
    /// Positions in the joined block.
    pub(crate) events: Range<u32>,
}

impl BlockGroup {
    /// Adds a block whose outcome can be [predicted](crate::data::frames::shard::ApplyOutcome::predict): all of its events count.
    pub fn push(&mut self, id: BlockId, block: &DecodedBlock) {
        let joined = &mut self.joined;
        let first_event = joined.len();
        let first_page = joined.pages.len() as u32;
        let first_byte = joined.text.len() as u32;
        let first_text = joined.ends.len() as u32;
        // Id 0 means "not set" in all blocks.
        let text_id = |id: &u32| if *id == 0 { 0 } else { id + first_text };
        let page = |page: &Page| Page { site: text_id(&page.site), url: text_id(&page.url), ..*page };

        joined.text.push_str(&block.text);
        joined.ends.extend(block.ends.iter().map(|end| end + first_byte));
        joined.text_hashes.extend(&block.text_hashes);
        joined.pages.extend(block.pages.iter().map(page));
        joined.page.extend(block.page.iter().map(|page| page + first_page));
        joined.time_ms.extend(&block.time_ms);
        joined.kind.extend(block.kind.iter().map(text_id));
        joined.visitor.extend(&block.visitor);
        let run = &mut self.run;
        if !run.fits(block) {
            run.end(&self.members, joined);
            run.begin(block, joined);
        }
        run.members += 1;
        for column in &block.dimensions {
            run.ids.extend(column.ids.iter().map(text_id));
        }
        for column in &block.values {
            run.numbers.extend_from_slice(&column.plus_one);
        }
        for event in 0..block.len() {
            joined.properties.set(first_event + event, block.properties.get(event));
        }
        let events = first_event as u32..joined.len() as u32;
        self.members.push(GroupMember { id, sealed_at_ms: block.sealed_at_ms, events });
    }

    /// Returns true if the group has no blocks.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the approximate size of the contents in bytes, once all columns have their full length.
    pub fn bytes(&self) -> usize {
        let Self { joined, members, .. } = self;
        let narrow_cells = joined.ends.len() + joined.len() * (2 + joined.dimensions.len());
        let wide_cells = joined.ends.len() + joined.len() * (2 + joined.values.len());
        joined.text.len()
            + joined.properties.text_bytes()
            + narrow_cells * size_of::<u32>()
            + wide_cells * size_of::<u64>()
            + size_of_val(&*joined.pages)
            + size_of_val(&**members)
    }

    /// Returns all events as one block, which has no time of sealing, and the blocks that they came from.
    pub(crate) fn finish(&mut self) -> (&DecodedBlock, &[GroupMember]) {
        prefetch(&self.run.ids);
        prefetch(&self.run.numbers);
        self.run.end(&self.members, &mut self.joined);
        prefetch(self.joined.text.as_bytes());
        prefetch(&self.joined.ends);
        prefetch(&self.joined.text_hashes);
        let len = self.joined.len();
        // Only blocks before the last `clear` had the empty ones.
        self.joined.dimensions.retain(|column| !column.ids.is_empty());
        self.joined.values.retain(|column| !column.plus_one.is_empty());
        for column in &mut self.joined.dimensions {
            column.ids.resize(len, 0);
        }
        for column in &mut self.joined.values {
            column.plus_one.resize(len, 0);
        }
        (&self.joined, &self.members)
    }

    /// Removes all blocks, and keeps the buffers for the next ones.
    pub(crate) fn clear(&mut self) {
        let Self { joined, members, run } = self;
        debug_assert_eq!(run.members, 0, "a group is finished first");
        members.clear();
        joined.text.clear();
        joined.ends.clear();
        joined.text_hashes.clear();
        joined.pages.clear();
        joined.page.clear();
        joined.time_ms.clear();
        joined.kind.clear();
        joined.visitor.clear();
        joined.properties = PropertiesColumn::default();
        for column in &mut joined.dimensions {
            column.ids.clear();
        }
        for column in &mut joined.values {
            column.plus_one.clear();
        }
    }
}

/// Loads a buffer into the CPU caches in its order, which is much faster than column by column.
fn prefetch<T: Copy + Into<u64>>(cells: &[T]) {
    const CACHE_LINE_BYTES: usize = 64;
    let lines = cells.iter().step_by(CACHE_LINE_BYTES / size_of::<T>());
    std::hint::black_box(lines.map(|&cell| cell.into()).fold(0_u64, u64::wrapping_add));
}

/// Returns the position of the column with this name. The search begins at `likely_at`, because most blocks have their columns in the same order.
fn find_or_add<C: Default>(
    columns: &mut Vec<C>,
    likely_at: usize,
    name: &str,
    name_field: impl Fn(&mut C) -> &mut String,
) -> usize {
    let len = columns.len();
    let mut positions = (likely_at..len).chain(0..likely_at.min(len));
    let at = positions.find(|&at| name_field(&mut columns[at]) == name).unwrap_or(len);
    if at == len {
        columns.push(C::default());
        name_field(&mut columns[at]).push_str(name);
    }
    at
}
