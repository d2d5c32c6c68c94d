//! Names of dimensions and values in a batch.
//!
//! A batch has few names, and nearly all events have them in the same order.

use crate::data::blocks::block::{MAX_BLOCK_COLUMNS, MAX_NAME_BYTES};
use crate::data::events::event_ref::as_text;
use crate::data::frames::dictionary::Dictionary;
use crate::data::wire::is_same_text;
use tidemark_proto::v1::Reason;

#[derive(Clone, Copy)]
pub(super) struct ColumnName {
    /// Id of the column in the blocks of this batch; `None` if the name is too long, or if the blocks have no room for another column. This stays so for the
    /// whole batch.
    pub(super) id: Option<u32>,
    /// True if the schema has the name, or if there is no schema.
    pub(super) is_known: bool,
}

/// Names in the order of their first use, each with an id.
#[derive(Default)]
pub(super) struct ColumnNames<'a> {
    dictionary: Dictionary,
    /// Names as in the events, in the order of their first use.
    seen: Vec<(&'a [u8], ColumnName)>,
}

impl<'a> ColumnNames<'a> {
    /// Returns the id of a name; `None` if it is too long, or if the blocks have no room for another column.
    pub(super) fn id(&mut self, name: &str) -> Option<u32> {
        match self.dictionary.find(name) {
            None if name.len() > MAX_NAME_BYTES => None,
            None if self.dictionary.len() >= MAX_BLOCK_COLUMNS => None,
            Some(id) => Some(id),
            None => Some(self.dictionary.intern(name)),
        }
    }

    /// Returns the name at this position of an event. The search starts at the same position of the seen names. As events have nearly the same names
    /// in the same order, it mostly ends there or a little later.
    ///
    /// # Errors
    /// `invalid_utf8` if the name is not valid UTF-8.
    pub(super) fn at(
        &mut self,
        position: usize,
        name: &'a [u8],
        is_known: impl Fn(&str) -> bool,
    ) -> Result<ColumnName, Reason> {
        let (before, after) = self.seen.split_at(position.min(self.seen.len()));
        if let Some((_, column)) = after.iter().chain(before).find(|(seen, _)| is_same_text(seen, name)) {
            return Ok(*column);
        }
        let text = as_text(name)?;
        let column = ColumnName { id: self.id(text), is_known: is_known(text) };
        if self.seen.len() < MAX_BLOCK_COLUMNS {
            self.seen.push((name, column));
        }
        Ok(column)
    }

    pub(super) fn len(&self) -> usize {
        self.dictionary.len()
    }

    /// Returns the names in the order of their ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.dictionary.iter()
    }
}
