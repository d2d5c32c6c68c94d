//! Divides what exceeds the limits of a block, for producers that number their blocks themselves.
//!
//! A producer's batch has events of many senders. So each event must count with the names that it would keep if it were alone.

use super::reader::URL_DIMENSIONS;
use crate::data::blocks::block::{DecodedBlock, MAX_BLOCK_COLUMNS, MAX_NAME_BYTES};
use crate::data::blocks::sharding::ShardCount;
use crate::data::blocks::slice::{BlockPart, Slicer};
use crate::data::schema::Schema;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;

/// Names of an event, in its order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct EventNames<'a> {
    dimensions: Vec<&'a [u8]>,
    values: Vec<&'a [u8]>,
}

impl<'a> EventNames<'a> {
    fn new(event: &'a v1::Event) -> Self {
        let dimensions = event.dimensions.iter().map(|entry| &entry.key[..]);
        let values = event.values.iter().map(|entry| &entry.key[..]);
        Self {
            dimensions: dimensions.filter(|name| name.len() <= MAX_NAME_BYTES).collect(),
            values: values.filter(|name| name.len() <= MAX_NAME_BYTES).collect(),
        }
    }
}

#[derive(Clone, Default)]
struct UsedColumns<'a> {
    dimensions: BTreeSet<&'a [u8]>,
    values: BTreeSet<&'a [u8]>,
}

impl<'a> UsedColumns<'a> {
    /// Returns the columns that a batch may need although no event names them.
    fn reserved(schema: Option<&'a Schema>) -> Self {
        let mut columns = Self::default();
        columns.dimensions.extend(URL_DIMENSIONS.map(str::as_bytes));
        if let Some(schema) = schema {
            columns.dimensions.extend(schema.dimensions().iter().map(String::as_bytes));
            let values = schema.measures().iter().filter_map(|measure| measure.aggregate.value());
            columns.values.extend(values.map(str::as_bytes));
        }
        columns
    }

    fn have_room_for(&self, names: &EventNames<'_>) -> bool {
        has_room(&self.dimensions, &names.dimensions) && has_room(&self.values, &names.values)
    }
}

fn has_room(used: &BTreeSet<&[u8]>, names: &[&[u8]]) -> bool {
    used.len() + names.iter().filter(|name| !used.contains(**name)).count() <= MAX_BLOCK_COLUMNS
}

/// Returns groups of positions in `events`. If each group is split as a batch, no event loses a name to another one.
pub fn group_by_names(events: &[v1::Event], schema: Option<&Schema>) -> Vec<Vec<u32>> {
    // The events of a site mostly have the same names.
    let mut by_site: Vec<(u32, &v1::Event)> = (0..).zip(events).collect();
    by_site.sort_by_key(|&(_, event)| &event.site);
    let reserved = UsedColumns::reserved(schema);
    let mut used = reserved.clone();
    let mut groups = Vec::new();
    let mut open_group = Vec::new();
    // Events with too many names of their own lose the same ones if they have the same.
    let mut overfull: BTreeMap<EventNames<'_>, Vec<u32>> = BTreeMap::new();
    for (position, event) in by_site {
        let names = EventNames::new(event);
        if !reserved.have_room_for(&names) {
            overfull.entry(names).or_default().push(position);
            continue;
        }
        if !used.have_room_for(&names) {
            groups.push(std::mem::take(&mut open_group));
            used.clone_from(&reserved);
        }
        used.dimensions.extend(names.dimensions);
        used.values.extend(names.values);
        open_group.push(position);
    }
    if !open_group.is_empty() {
        groups.push(open_group);
    }
    groups.extend(overfull.into_values());
    groups
}

/// Appends a block of a split to `parts`, halved until the columns of each part have at most `max_bytes`. The parts need numbers of their own.
///
/// A single event is not divided. It has less than 100 KiB.
pub fn divide_block(block: v1::Block, max_bytes: usize, shards: ShardCount, parts: &mut Vec<v1::Block>) {
    if block.columns.len() > max_bytes
        && let Some(halves) = halve(&block, shards)
    {
        for half in halves {
            divide_block(half, max_bytes, shards, parts);
        }
    } else {
        parts.push(block);
    }
}

fn halve(block: &v1::Block, shards: ShardCount) -> Option<[v1::Block; 2]> {
    let mut decoded = DecodedBlock::default();
    decoded.read(block, shards).ok()?;
    let events: Vec<usize> = (0..decoded.len()).collect();
    let rejected = BlockPart::whole(&decoded).rejected;
    if events.len() + rejected.len() < 2 {
        return None;
    }
    // One rounds up and one down, so that neither half is empty.
    let (first_events, last_events) = events.split_at(events.len().div_ceil(2));
    let (first_rejected, last_rejected) = rejected.split_at(rejected.len() / 2);
    Some([(first_events, first_rejected), (last_events, last_rejected)].map(|(events, rejected)| v1::Block {
        event_count: events.len() as u32,
        columns: Slicer::new(&decoded).columns(events, rejected.to_vec()).encode_to_vec().into(),
        ..block.clone()
    }))
}
