//! The stories of a summary: each page once for each author, section and time of publication that its events have, with these views.
//!
//! They spare a count of an author's stories the pages of each day, and the texts of their times.

use super::footer::{Chunk, Entries};
use super::numbers::are_below;
use super::section::SectionReader;
use super::slice::{DIMENSIONS, KIND, URL};
use crate::format::SegmentError;
use foldhash::fast::RandomState;
use std::collections::HashMap;
use std::sync::Arc;
use tidemark_model::data::frames::rows::builder::TextList as _;
use tidemark_model::data::schema::Schema;
use tidemark_model::pages::{Fact, publication_time};
use tidemark_model::query::partial::PageList;

/// Kind of the events that stories count.
pub(super) const VIEW: &str = "view";

/// Facts of the first columns, by which stories are sorted. These and the page are positions among the texts of their fields.
pub(super) const BYLINE: [Fact; 2] = [Fact::Author, Fact::Section];
pub(super) const PAGE: usize = 2;
/// The bits of a [`PageList::minute`].
pub(super) const MINUTE: usize = 3;
pub(super) const VIEWS: usize = 4;
pub(super) const COLUMNS: usize = 5;

pub(super) type Stories = [Vec<u32>; COLUMNS];

/// Returns the field of each column but the views, if the schema has it.
fn fields(schema: &Schema) -> [Option<usize>; VIEWS] {
    let field = |fact: Fact| schema.dimension_index(fact.name()).map(|at| DIMENSIONS + at);
    [field(BYLINE[0]), field(BYLINE[1]), Some(URL), field(Fact::PublishedAt)]
}

pub(super) fn publication_field(schema: &Schema) -> Option<usize> {
    fields(schema)[MINUTE]
}

pub(super) struct StoryCounter {
    fields: [Option<usize>; VIEWS],
    /// By the ids of the texts in these fields.
    views: HashMap<[u32; VIEWS], u64, RandomState>,
}

impl StoryCounter {
    pub(super) fn new(schema: &Schema) -> Self {
        Self { fields: fields(schema), views: HashMap::default() }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.views.capacity() * size_of::<([u32; VIEWS], u64)>()
    }

    /// Adds the events of a slice, given the key of [`VIEW`], and by field their keys and the id of each key.
    pub(super) fn add(&mut self, events: usize, view: Option<usize>, keys: &[Vec<u32>], ids: &[Vec<u32>]) {
        let fields = self.fields;
        let key = |field: usize, event: usize| keys[field].get(event).map_or(0, |&key| key as usize);
        let mut is_last = vec![false; events];
        for field in fields.into_iter().flatten() {
            for (is_last, pair) in is_last.iter_mut().zip(keys[field].windows(2)) {
                *is_last |= pair[0] != pair[1];
            }
        }
        let mut views = 0_u64;
        for (event, &ends_run) in is_last.iter().enumerate() {
            views += u64::from(Some(key(KIND, event)) == view);
            if ends_run || event + 1 == events {
                let story = fields.map(|field| field.map_or(0, |field| ids[field][key(field, event)]));
                *self.views.entry(story).or_default() += std::mem::take(&mut views);
            }
        }
    }

    /// Returns the stories, given the position and the text for a field and an id; `None` if no page has a byline, or one has too many views.
    pub(super) fn finish<'t>(
        self,
        position: impl Fn(usize, u32) -> u32,
        text: impl Fn(usize, u32) -> &'t str,
    ) -> Option<Stories> {
        if self.views.keys().all(|ids| ids[..PAGE] == [0; PAGE]) {
            return None;
        }
        let mut rows: Vec<[u32; COLUMNS]> = Vec::with_capacity(self.views.len());
        for (ids, &views) in &self.views {
            let place = |column: usize| self.fields[column].map_or(0, |field| position(field, ids[column]));
            let published = self.fields[MINUTE].and_then(|field| publication_time(text(field, ids[MINUTE])));
            let minute = PageList::minute(published).cast_unsigned();
            rows.push([place(0), place(1), place(PAGE), minute, u32::try_from(views).ok()?]);
        }
        rows.sort_unstable();
        Some(std::array::from_fn(|column| rows.iter().map(|row| row[column]).collect()))
    }
}

/// Returns the numbers of a column's chunk. Pages and minutes are distances from the one before, with the sign in the lowest bit.
pub(super) fn encode_column(column: usize, numbers: &[u32]) -> Vec<u64> {
    let mut before = 0_u32;
    let stored = numbers.iter().map(|&number| {
        let distance = number.wrapping_sub(std::mem::replace(&mut before, number)).cast_signed();
        if has_distances(column) { ((distance << 1) ^ (distance >> 31)).cast_unsigned() } else { number }
    });
    stored.map(u64::from).collect()
}

const fn has_distances(column: usize) -> bool {
    matches!(column, PAGE | MINUTE)
}

impl SectionReader {
    /// Returns a column of the stories. If its field is given, checks that each number has a text.
    pub(super) fn story_column(
        &mut self,
        stories: &Entries,
        column: usize,
        field: Option<usize>,
    ) -> Result<Vec<u32>, SegmentError> {
        const MALFORMED: &str = "its stories are malformed";
        let numbers = self.numbers(Chunk::Stories(column as u8), stories)?.to_narrow();
        let mut numbers = numbers.ok_or_else(|| self.invalid(MALFORMED))?;
        if has_distances(column) {
            let mut sum = 0_u32;
            for number in &mut numbers {
                sum = sum.wrapping_add((*number >> 1) ^ (*number & 1).wrapping_neg());
                *number = sum;
            }
        }
        if let Some(field) = field
            && !are_below(&numbers, self.text_count(field)?)
        {
            return Err(self.invalid(MALFORMED));
        }
        Ok(numbers)
    }

    /// Returns true if the stories follow from the events.
    pub(super) fn are_stories_consistent(&mut self, stories: &Entries) -> Result<bool, SegmentError> {
        let mut counter = StoryCounter::new(self.footer.schema());
        let kinds = self.texts(KIND)?;
        let times = self.texts(counter.fields[MINUTE].unwrap_or(KIND))?;
        for slice in &Arc::clone(&self.index).slices {
            let Some(place) = &slice.events else { return Ok(false) };
            let mut keys: Vec<Vec<u32>> = vec![Vec::new(); slice.keys.len()];
            let mut ids = keys.clone();
            for field in counter.fields.into_iter().flatten().chain([KIND]) {
                keys[field] = self.key_column(slice, place, field)?;
                ids[field] = self.keys(slice, field)?.to_vec();
            }
            let view = ids[KIND].iter().position(|&kind| kinds.text(kind) == VIEW);
            counter.add(slice.head.events, view, &keys, &ids);
        }
        let expected = counter.finish(|_, position| position, |_, position| times.text(position));
        for (column, numbers) in expected.unwrap_or_default().into_iter().enumerate() {
            if self.story_column(stories, column, None)? != numbers {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
