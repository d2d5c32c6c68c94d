//! Events of blocks as a table, as the archive stores them.
//!
//! Invariant: blocks that are converted to a table and back have the same identities, events and rejections as before.

mod blocks;
mod builder;
mod hashes;
mod more;
#[cfg(test)]
mod tests;

pub use builder::EventTableBuilder;
pub use hashes::TableHashes;
pub use more::MoreObject;

use crate::data::blocks::block::{ProducerId, is_too_large};
use crate::data::events::event::TimeRules;
use crate::data::schema::Schema;
use crate::data::time::{BucketStart, EventTime};
use crate::data::web::canonical::is_same_site;
use crate::data::web::visits::is_mark;
use std::collections::BTreeSet;
use std::ops::Range;
use tidemark_proto::v1;

const UNKNOWN: u32 = u32::MAX;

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

    /// Returns a table of some blocks and their events, with only the texts that these use.
    #[must_use]
    pub fn excerpt(&self, blocks: Range<usize>, events: Range<usize>) -> Self {
        let mut texts = vec![String::new()];
        let mut ids = vec![UNKNOWN; self.texts.len()];
        ids[..self.texts.len().min(1)].fill(0);
        let mut copy_texts = |column: &Vec<u32>| {
            let copy = |&text: &u32| {
                if ids[text as usize] == UNKNOWN {
                    ids[text as usize] = texts.len() as u32;
                    texts.push(self.texts[text as usize].clone());
                }
                ids[text as usize]
            };
            Vec::from_iter(column.get(events.clone()).unwrap_or_default().iter().map(copy))
        };
        let copy_numbers = |column: &Vec<u64>| column.get(events.clone()).unwrap_or_default().to_vec();
        Self {
            site: copy_texts(&self.site),
            url: copy_texts(&self.url),
            salt: copy_numbers(&self.salt),
            time_ms: self.time_ms[events.clone()].to_vec(),
            kind: copy_texts(&self.kind),
            visitor: copy_numbers(&self.visitor),
            dimensions: self.dimensions.iter().map(&mut copy_texts).collect(),
            values: self.values.iter().map(copy_numbers).collect(),
            more: copy_texts(&self.more),
            properties: copy_texts(&self.properties),
            blocks: self.blocks[blocks].to_vec(),
            texts,
        }
    }

    /// Returns true if counting would reject an event, for its time or for a value of the schema.
    pub fn has_uncountable_event(&self) -> bool {
        let mut times = self.time_ms.iter().map(|&time| EventTime::from_unix_ms(time));
        let has_wrong_time = |block: &TableBlock| {
            let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
            times
                .by_ref()
                .take(block.events as usize)
                .any(|time| TimeRules::ANY_AGE.check(time, sealed_at).is_err())
        };
        self.blocks.iter().any(has_wrong_time) || self.values.iter().flatten().copied().any(is_too_large)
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

    /// Returns the position of a text, and adds it if it is new. This searches all texts.
    fn text_id(&mut self, text: String) -> u32 {
        let position = self.texts.iter().position(|known| *known == text).unwrap_or_else(|| {
            self.texts.push(text);
            self.texts.len() - 1
        });
        position as u32
    }

    /// Removes from an event what leads to a person: the visitor, the properties, the site's own dimensions, and the time within its bucket.
    pub fn make_anonymous(&mut self, at: usize, schema: &Schema) {
        for dimension in schema.added_dimensions() {
            if let Some(text) = self.dimensions[dimension].get_mut(at) {
                *text = 0;
            }
        }
        let more = MoreObject::without_dimensions(&self.texts[self.more[at] as usize]);
        self.more[at] = self.text_id(more);
        self.visitor[at] = 0;
        self.properties[at] = 0;
        self.time_ms[at] =
            BucketStart::containing(EventTime::from_unix_ms(self.time_ms[at])).time().as_unix_ms();
    }
}
