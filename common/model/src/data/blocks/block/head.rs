//! Checks a small block without decoding its dimensions and values, which are most of its columns.
//!
//! Invariant: a block that passes is valid for [`DecodedBlock::read`].

use super::columns_ref::NamedColumn;
use super::{ColumnsRef, DecodedBlock, MAX_BLOCK_COLUMNS, MAX_NAME_BYTES, is_too_large};
use crate::data::blocks::sharding::ShardCount;
use crate::data::frames::shard::{ApplyOutcome, ShardRules};
use crate::data::wire::{UintColumn, is_same_text};
use tidemark_proto::v1;
use tidemark_proto::v1::IgnoredWhy;

/// Largest block that is joined with others. It is copied, and that cost grows with its size while the saving does not.
pub const SMALL_BLOCK_BYTES: usize = 16 << 10;
/// Most events of such a block. Equal events take few bytes until they are decoded.
pub const SMALL_BLOCK_EVENTS: u32 = 256;

/// Pages and times of the block that was checked last. The buffers are reused.
#[derive(Debug, Default)]
pub struct BlockHead(pub(super) DecodedBlock);

impl BlockHead {
    /// Returns the outcome of a block that is certainly new, without counting it; `None` unless it is small and valid, and all its events count.
    pub fn predict(&mut self, block: &v1::Block, rules: &ShardRules) -> Option<ApplyOutcome> {
        let schema = &rules.schema;
        let columns = self.check(block, rules.shards)?;
        let mut outcome = ApplyOutcome::predict(&self.0, schema)?;
        for column in &columns.values {
            let is_read = schema.values().iter().any(|name| is_same_text(name.as_bytes(), column.name));
            if !is_read && schema.misses_value(&column.text_name()) {
                ignore(column, IgnoredWhy::UnknownValue, &mut outcome)?;
            }
        }
        outcome.ignored.retain(|_, events| *events > 0);
        Some(outcome)
    }

    /// Returns the sites of the events. A site may occur several times.
    pub fn sites(&self) -> impl Iterator<Item = &str> {
        self.0.sites()
    }

    /// Same as [`DecodedBlock::is_timed_by_receiver`].
    pub fn is_timed_by_receiver(&self) -> bool {
        self.0.is_timed_by_receiver()
    }

    /// Returns the columns of a small and valid block that has no rejections, and no value that is too large.
    pub(super) fn check<'a>(&mut self, block: &'a v1::Block, shards: ShardCount) -> Option<ColumnsRef<'a>> {
        if block.columns.len() > SMALL_BLOCK_BYTES || block.event_count > SMALL_BLOCK_EVENTS {
            return None;
        }
        let columns = ColumnsRef::decode(&block.columns)?;
        self.0.read_head(block, &columns, shards).ok()?;
        let texts = self.0.text_count() as u64;
        let is_plain = columns.rejected.is_empty()
            && are_valid(&columns.dimensions, self.0.len(), |id| id < texts)
            && are_valid(&columns.values, self.0.len(), |plus_one| !is_too_large(plus_one));
        is_plain.then_some(columns)
    }
}

fn are_valid(columns: &[NamedColumn<'_>], len: usize, allows_highest: impl Fn(u64) -> bool) -> bool {
    columns.len() <= MAX_BLOCK_COLUMNS
        && columns.iter().all(|column| {
            column.name.len() <= MAX_NAME_BYTES
                && UintColumn::of(column.data, len).is_some_and(|cells| allows_highest(cells.highest()))
        })
}

/// Notes the events that count without a column. The first column of a name holds.
fn ignore(column: &NamedColumn<'_>, why: IgnoredWhy, outcome: &mut ApplyOutcome) -> Option<()> {
    let events = UintColumn::of(column.data, outcome.counted as usize)?.count_nonzero();
    outcome.ignored.entry((why, column.text_name().into_owned())).or_insert(events as u32);
    Some(())
}
