//! Fingerprints tell if parts and tables have the same events, without holding either in memory.
//!
//! The two sort a day in different ways, so comparing them row by row would read one of them again and again. A fingerprint is a sum of hashes
//! of events, which depends neither on their order nor on their files. Each dimension and value has a sum of its own, because some parts may lack
//! its column. The site's own dimensions are not compared for marks: in a part, `forget` can only guess those of a visitor.

use super::{DIMENSIONS, KIND, Slice, URL, made_up_hash as mix};
use crate::format::scan::ColumnNames;
use prost::Message as _;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use tidemark_model::data::blocks::event_table::{EventTable, MoreObject};
use tidemark_model::data::blocks::hot_keys::salted_page;
use tidemark_model::data::frames::dictionary::hash_text;
use tidemark_model::data::schema::{Schema, may_be_added};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::visits::is_mark;

/// Name of the last field in a list of differences.
const MORE: &str = "dimensions outside the schema";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct HashSum {
    events: u64,
    sum: u64,
}

/// Fingerprint of some events of a site.
#[derive(Debug, Default)]
pub(crate) struct Fingerprint {
    /// Covers bucket, page, kind and visitor.
    identities: HashSum,
    /// Each covers the identities together with one column.
    dimensions: BTreeMap<String, HashSum>,
    values: BTreeMap<String, HashSum>,
}

impl HashSum {
    /// Adds a column. Its cells are hashes or numbers, and 0 if they are not set.
    fn add(&mut self, identities: &[u64], cells: impl Iterator<Item = u64>) {
        self.events += identities.len() as u64;
        let set = identities.iter().zip(cells).filter(|&(_, cell)| cell != 0);
        self.sum = set.map(|(&identity, cell)| mix(identity, cell)).fold(self.sum, u64::wrapping_add);
    }
}

impl Fingerprint {
    /// Adds a slice whose visitors have hashes.
    pub(crate) fn add_slice(&mut self, slice: &Slice, schema: &Schema) {
        let Some(events) = &slice.events else { return };
        let hashes: Vec<Vec<u64>> = slice.keys.iter().map(|keys| hash_all(keys)).collect();
        let text =
            |field: usize, event: usize| hashes[field].get(events.key(field, event)).copied().unwrap_or(0);
        let all = 0..slice.head.events;
        let identities = self.add_identities(all.clone().map(|event| {
            (
                slice.head.bucket_at(events.bucket[event]),
                [text(URL, event), text(KIND, event), events.listed_visitor(event)],
            )
        }));
        let marks = Vec::from_iter(slice.keys[KIND].iter().map(|kind| is_mark(kind)));
        let more = (!slice.head.lacks_more).then_some(MORE);
        for (at, name) in schema.dimensions().iter().map(String::as_str).chain(more).enumerate() {
            let cells =
                all.clone().map(|event| (text(DIMENSIONS + at, event), marks[events.key(KIND, event)]));
            self.add_dimension(name, &identities, cells);
        }
        for (name, column) in schema.values().iter().zip(&events.values) {
            self.values.entry(name.clone()).or_default().add(&identities, column.iter().copied());
        }
    }

    /// Adds each event of a table to the fingerprint of its site.
    pub(crate) fn add_table(by_site: &mut BTreeMap<String, Self>, table: &EventTable, names: &ColumnNames) {
        let hashes = hash_all(&table.texts);
        let page = |event: usize| match table.salt[event].checked_sub(1) {
            Some(salt) => hash_text(&salted_page(&table.texts[table.url[event] as usize], salt as u32)),
            None => hashes[table.url[event] as usize],
        };
        let mut lasting = BTreeMap::new();
        for &id in &table.more {
            lasting.entry(id).or_insert_with(|| hash(&MoreObject::lasting(&table.texts[id as usize])));
        }
        let marks = Vec::from_iter(table.kind.iter().map(|&kind| is_mark(&table.texts[kind as usize])));
        let mut first = 0;
        for site in table.site.chunk_by(|a, b| a == b) {
            let own = by_site.entry(table.texts[site[0] as usize].clone()).or_default();
            let identities = own.add_identities((first..first + site.len()).map(|event| {
                let bucket = BucketStart::containing(EventTime::from_unix_ms(table.time_ms[event]));
                (bucket, [page(event), hashes[table.kind[event] as usize], table.visitor[event]])
            }));
            for (name, column) in names.dimensions.iter().zip(&table.dimensions) {
                let cells = column.iter().skip(first).map(|&id| hashes[id as usize]);
                own.add_dimension(name, &identities, cells.zip(marks[first..].iter().copied()));
            }
            let cells = table.more.iter().skip(first).map(|id| lasting[id]);
            own.add_dimension(MORE, &identities, cells.zip(marks[first..].iter().copied()));
            for (name, column) in names.values.iter().zip(&table.values) {
                own.values
                    .entry(name.clone())
                    .or_default()
                    .add(&identities, column.iter().skip(first).copied());
            }
            first += site.len();
        }
    }

    pub(crate) const fn events(&self) -> u64 {
        self.identities.events
    }

    /// Returns the columns that differ, among those that all events of both sides have.
    pub(crate) fn differences<'a>(&'a self, other: &Self) -> Vec<&'a str> {
        if self.identities != other.identities {
            return vec!["time, URL, kind or visitor"];
        }
        let mut names = Vec::new();
        for (ours, theirs) in [(&self.dimensions, &other.dimensions), (&self.values, &other.values)] {
            for (name, ours) in ours.iter().filter(|(_, ours)| ours.events == self.events()) {
                if theirs
                    .get(name)
                    .is_some_and(|theirs| theirs.events == ours.events && theirs.sum != ours.sum)
                {
                    names.push(name.as_str());
                }
            }
        }
        names
    }

    /// Adds the hash of each event's text. Each comes with the information whether the event is a mark.
    fn add_dimension(&mut self, name: &str, identities: &[u64], cells: impl Iterator<Item = (u64, bool)>) {
        let is_own = may_be_added(name);
        let cells = cells.map(|(cell, is_mark)| if is_own && is_mark { 0 } else { cell });
        self.dimensions.entry(name.to_owned()).or_default().add(identities, cells);
    }

    /// Returns the hash of each event.
    fn add_identities(&mut self, events: impl Iterator<Item = (BucketStart, [u64; 3])>) -> Vec<u64> {
        let identities: Vec<u64> = events
            .map(|(bucket, fields)| fields.into_iter().fold(bucket.as_unix_seconds().into(), mix))
            .collect();
        self.identities.add(&identities, std::iter::repeat(1));
        identities
    }
}

impl Slice {
    /// Returns a hash that a copy has, too, in any layout. It is not for storing.
    pub(crate) fn content_hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (format!("{:?}", (self.head, &self.facts)), &self.keys, &self.events).hash(&mut hasher);
        // A copy may gain the totals of its events.
        for totals in self.totals.iter().filter(|_| self.events.is_none()).flat_map(|totals| &totals.0) {
            (totals.site.to_wire().encode_to_vec(), &totals.by_key).hash(&mut hasher);
        }
        hasher.finish()
    }
}

fn hash_all(texts: &[String]) -> Vec<u64> {
    texts.iter().map(|text| hash(text)).collect()
}

fn hash(text: &str) -> u64 {
    if text.is_empty() { 0 } else { hash_text(text) }
}
