//! Distributes the events of hot URLs over salted pages.

use super::reader::{BatchReader, CanonicalPage, ReceivedPage};
use crate::data::blocks::hot_keys::{HotKeySplitting, SALTS, can_be_salted, salted_page};
use crate::data::blocks::sharding::page_hash;
use crate::data::time::{BucketStart, EventTime};
use std::collections::BTreeMap;

impl BatchReader<'_> {
    /// Assigns the events of each hot URL to its salted pages in turn. Each bucket of the sender's clock begins with salt 0.
    ///
    /// The threshold counts all events of the batch, including rejected ones, because the rules for rejection may depend on the node or client that
    /// splits the batch.
    pub(super) fn salt_hot_urls(&mut self, splitting: HotKeySplitting, batch_events: usize) {
        let Some(from) = splitting.threshold(batch_events, self.rules.shards) else { return };
        let counts = std::mem::take(&mut self.page_events);
        // First salted page by hot page. The others follow it.
        let mut first_pages: BTreeMap<u32, u32> = BTreeMap::new();
        for page in (0..).zip(&counts).filter(|&(_, &events)| events >= from).map(|(page, _)| page) {
            if let Some(first) = self.add_salted_pages(page) {
                first_pages.insert(page, first);
            }
        }
        if first_pages.is_empty() {
            return;
        }
        let mut turns: BTreeMap<(u32, BucketStart), u32> = BTreeMap::new();
        // An event with an id stays in the shard of its URL, so that its block is the same in every batch.
        let have_ids = self.have_ids();
        for (at, event) in self.events.iter_mut().enumerate() {
            let first = first_pages.get(&event.page);
            if let Some(first) = first.filter(|_| !have_ids.get(at).copied().unwrap_or_default()) {
                let bucket =
                    BucketStart::containing(self.clock.sender_time(EventTime::from_unix_ms(event.time_ms)));
                let turn = turns.entry((event.page, bucket)).or_default();
                event.page = first + *turn % SALTS;
                *turn += 1;
            }
        }
    }

    fn add_salted_pages(&mut self, page: u32) -> Option<u32> {
        let canonical = *self.pages[page as usize].read.as_ref().ok()?;
        let site = self.texts.get(canonical.site).to_owned();
        let url = self.texts.get(canonical.url).to_owned();
        if !can_be_salted(&url) {
            return None;
        }
        let first = self.pages.len() as u32;
        for salt in 0..SALTS {
            let name = salted_page(&url, salt);
            let shard = self.rules.shards.shard_of(page_hash(&site, &name));
            let salted = Ok(CanonicalPage { url: self.texts.intern(&name), shard, ..canonical });
            // No event names a salted page, so lookups never need it.
            self.pages.push(ReceivedPage { hash: 0, site: &[], url: &[], read: salted });
        }
        Some(first)
    }
}
