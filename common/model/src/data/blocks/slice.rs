//! Parts of blocks: the events of one bucket.
//!
//! Events that were rejected when the block was counted are stored as rejected. Recounting the archive therefore rejects the same events, even if the
//! rules have changed since.
//!
//! Invariant: counting the parts of a block, each in its bucket, gives the same result as counting the block.

use crate::data::blocks::block::{DecodedBlock, MAX_BLOCK_COLUMNS, lengths_column};
use crate::data::events::properties::PropertiesColumn;
use crate::data::frames::shard::assign_bucket;
use crate::data::time::BucketStart;
use crate::data::wire::{id_column, uint_column};
use bytes::Bytes;
use prost::Message as _;
use std::collections::BTreeMap;
use tidemark_proto::v1;

/// Part of a block that counts in one bucket, or is listed in its receipt.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BlockPart {
    /// Positions of the events.
    pub events: Vec<u32>,
    /// Rejected events.
    pub rejected: Vec<v1::Rejected>,
}

/// Returns true if a block has no rejections, and all of its events count in this bucket.
pub(crate) fn is_all_in_bucket(block: &DecodedBlock, bucket: BucketStart) -> bool {
    if block.has_too_large_value || !block.rejected.is_empty() {
        return false;
    }
    // The accepted times of a bucket have no gaps, so the oldest and the newest event decide.
    let oldest = (0..block.len()).min_by_key(|&event| block.time_ms[event]);
    let newest = (0..block.len()).max_by_key(|&event| block.time_ms[event]);
    oldest.into_iter().chain(newest).all(|event| assign_bucket(block, event) == Ok(bucket))
}

impl BlockPart {
    /// Returns the part of a block that belongs to a bucket.
    pub fn in_bucket(block: &DecodedBlock, bucket: BucketStart) -> Self {
        if is_all_in_bucket(block, bucket) {
            return Self::whole(block);
        }
        let mut events = Vec::new();
        let mut rejected: BTreeMap<(&str, i32), u32> = BTreeMap::new();
        for part in block.rejected.iter().filter(|rejected| rejected.bucket == bucket) {
            *rejected.entry((&part.site, part.reason.into())).or_default() += part.events;
        }
        for event in 0..block.len() {
            match assign_bucket(block, event) {
                Ok(assigned) if assigned == bucket => events.push(event as u32),
                Err((assigned, reason)) if assigned == bucket => {
                    let site = block.pages[block.page[event] as usize].site;
                    *rejected.entry((block.text(site), reason.into())).or_default() += 1;
                }
                _ => {}
            }
        }
        let rejected = rejected.into_iter().map(|((site, reason), events)| v1::Rejected {
            site: site.to_owned(),
            bucket_start_s: bucket.as_unix_seconds(),
            reason,
            events,
        });
        Self { events, rejected: rejected.collect() }
    }

    /// Returns a whole block as a part.
    pub fn whole(block: &DecodedBlock) -> Self {
        let rejected = block.rejected.iter().map(|receipt| v1::Rejected {
            site: receipt.site.clone(),
            bucket_start_s: receipt.bucket.as_unix_seconds(),
            reason: receipt.reason.into(),
            events: receipt.events,
        });
        Self { events: (0..block.len() as u32).collect(), rejected: rejected.collect() }
    }

    /// Encodes this part of a block under the block's identity, and marks it as [reduced](DecodedBlock::is_reduced).
    pub fn to_reduced_block(&self, block: &v1::Block, decoded: &DecodedBlock) -> v1::Block {
        let events: Vec<usize> = self.events.iter().map(|&event| event as usize).collect();
        let columns =
            v1::Columns { is_reduced: true, ..Slicer::new(decoded).columns(&events, self.rejected.clone()) };
        v1::Block {
            event_count: events.len() as u32,
            columns: columns.encode_to_vec().into(),
            ..block.clone()
        }
    }
}

/// Encodes some events of a block, with only the texts that they use.
pub(crate) struct Slicer<'a> {
    block: &'a DecodedBlock,
    /// By text of the block: the id in the slice plus one, or 0.
    local: Vec<u32>,
    texts: Vec<u32>,
}

impl<'a> Slicer<'a> {
    pub(crate) fn new(block: &'a DecodedBlock) -> Self {
        let mut slicer = Self { block, local: vec![0; block.text_count()], texts: Vec::new() };
        slicer.text(0);
        slicer
    }

    fn text(&mut self, text: u32) -> u32 {
        let local = &mut self.local[text as usize];
        if *local == 0 {
            self.texts.push(text);
            *local = self.texts.len() as u32;
        }
        *local - 1
    }

    pub(crate) fn columns(mut self, events: &[usize], rejected: Vec<v1::Rejected>) -> v1::Columns {
        let block = self.block;
        let first_time = events.iter().map(|&at| block.time_ms[at]).min().unwrap_or(0);
        let mut sites: Vec<u64> = Vec::new();
        let mut urls: Vec<u64> = Vec::new();
        let mut page_ids: Vec<Option<u32>> = vec![None; block.pages.len()];
        let mut pages = Vec::with_capacity(events.len());
        for &at in events {
            let page = block.page[at] as usize;
            let id = match page_ids[page] {
                Some(id) => id,
                None => {
                    sites.push(u64::from(self.text(block.pages[page].site)));
                    urls.push(u64::from(self.text(block.pages[page].url)));
                    *page_ids[page].insert(sites.len() as u32 - 1)
                }
            };
            pages.push(id);
        }
        let times: Vec<u64> = events.iter().map(|&at| block.time_ms[at].abs_diff(first_time)).collect();
        let kinds: Vec<u32> = events.iter().map(|&at| self.text(block.kind[at])).collect();
        let visitors: Vec<u64> = events.iter().map(|&at| block.visitor[at]).collect();
        let mut dimensions = Vec::with_capacity(MAX_BLOCK_COLUMNS.min(block.dimensions.len()));
        for dimension in &block.dimensions {
            let ids: Vec<u32> = events.iter().map(|&at| self.text(dimension.ids[at])).collect();
            dimensions.push((&dimension.name, id_column(&ids)));
        }
        let values = block.values.iter().map(|value| {
            let plus_one: Vec<u64> = events.iter().map(|&at| value.plus_one[at]).collect();
            (&value.name, uint_column(&plus_one))
        });
        let values = named_columns(values.collect());
        let mut properties = PropertiesColumn::default();
        if !block.properties.is_empty() {
            let of_events = events.iter().map(|&at| block.properties.get(at));
            for (row, text) in of_events.enumerate() {
                properties.set(row, text);
            }
        }
        let (properties, property_lengths) = properties.to_wire(events.len());
        let dimensions = named_columns(dimensions);
        let lengths: Vec<u64> = self.texts.iter().map(|&text| block.text(text).len() as u64).collect();
        let dictionary: String = self.texts.iter().map(|&text| block.text(text)).collect();
        let pages_column = |ids: &[u64]| if ids.is_empty() { Bytes::new() } else { lengths_column(ids) };
        v1::Columns {
            dictionary: dictionary.into(),
            dictionary_lengths: lengths_column(&lengths),
            page_site: pages_column(&sites),
            page_url: pages_column(&urls),
            page: id_column(&pages),
            base_time_ms: first_time,
            time: uint_column(&times),
            kind: id_column(&kinds),
            visitor: uint_column(&visitors),
            dimensions,
            values,
            rejected,
            properties,
            property_lengths,
            is_reduced: false,
            is_timed_by_receiver: block.is_timed_by_receiver(),
            ..v1::Columns::default()
        }
    }
}

/// Returns the columns that have values.
fn named_columns(columns: Vec<(&String, Bytes)>) -> Vec<v1::Column> {
    let set = columns.into_iter().filter(|(_, data)| !data.is_empty());
    set.map(|(name, data)| v1::Column { name: name.clone(), data }).collect()
}
